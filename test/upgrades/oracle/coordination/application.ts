/** Runs a scenario on one version, through its public API, on a store in memory and in virtual time. */
import { crc32 } from "node:zlib";
import type { UnknownOutcome } from "../../../../src/client/connection/testing/memory-faults.ts";
import type { MemoryClient } from "../../../../src/client/connection/testing/memory-world.ts";
import type { Quorate } from "../../../../src/index.ts";
import { seeded } from "../../../support/seeded.ts";
import type { Version } from "../workflows/version.ts";
import { ACTIVITIES } from "./activities.ts";
import { whenRunning } from "./actor.ts";
import { Journal } from "./journal.ts";
import { grantsFor, restrict } from "./roles.ts";
import { type Activity, FEATURE_OF, JITTER_MS, type Scenario } from "./scenario.ts";

export const SESSION_TTL_MS = 3_000;
/** Exceeds the sum of all drawn holds. */
const LIMIT_MS = 90_000;
const REQUESTS = ["range", "put", "deleteRange", "txn", "grantLease", "revokeLease", "leaseState", "watch"] as const;

/** One process of a client. After a crash or `close()`, the client's next activity starts another. */
export interface Process {
  readonly store: MemoryClient["store"];
  readonly machine: MemoryClient["process"];
  readonly q: Quorate;
  readonly latencyMs: number;
  /** Whether a fault has hit it, so that it may have lost its session. */
  isDisturbed: boolean;
  /** Whether the last guarded write that it has sent had an unknown outcome. */
  isInDoubt: boolean;
  /** By the prefix of a key: what happens to the next transaction that puts it. */
  readonly faults: Map<string, UnknownOutcome>;
}

const ignore = (): void => {};

/** A timing is any number from 0. It varies the latencies, the delays of activities and the clients' random choices. */
export function observe(version: Version, scenario: Scenario, timing: number): Promise<Journal> {
  return new Application(version, scenario, timing).run();
}

/** A fault names its key, because the versions may send different requests before that write. */
function faultsOf(store: Process["store"]): Process["faults"] {
  const faults: Process["faults"] = new Map();
  const txn = store.txn.bind(store);
  store.txn = (request, options) => {
    const puts = request.success.flatMap((op) => (op.type === "put" ? op.request.key : []));
    const prefix = faults.keys().find((each) => puts.some((key) => key.startsWith(each)));
    if (prefix !== undefined && store.faults.refusedForMs === 0) {
      store.faults.nextWrites(faults.get(prefix));
      faults.delete(prefix);
    }
    return txn(request, options);
  };
  return faults;
}

export class Application {
  readonly journal: Journal;
  readonly #version: Version;
  readonly #scenario: Scenario;
  readonly #timing: number;
  readonly #world: InstanceType<Version["MemoryWorld"]>;
  readonly #current = new Map<number, Process>();
  readonly #all: Process[] = [];
  /** The activities that have yet to end, except for observers. */
  readonly #pending = new Map<Activity, Process | null>();

  constructor(version: Version, scenario: Scenario, timing: number) {
    this.#version = version;
    this.#scenario = scenario;
    this.#timing = timing;
    this.#world = new version.MemoryWorld(timing + 1);
    this.journal = new Journal(() => this.#world.timeline.now);
  }

  async run(): Promise<Journal> {
    const world = this.#world;
    try {
      for (const activity of this.#scenario.script) {
        this.#pending.set(activity, null);
        const jitterMs = (crc32(`${this.#timing} ${activity.label}`) % 1_000) * (JITTER_MS / 1_000);
        this.after((activity.atMs ?? 0) + jitterMs, () => void this.#perform(activity));
      }
      const isOver = () => this.#pending.values().every((each) => each?.machine.alive === false);
      await world.timeline.run(LIMIT_MS, isOver);
      if (!isOver()) this.journal.facts.set("scenario", "does not end");
      // Observers see the keys of crashed processes expire.
      await world.advance(2 * SESSION_TTL_MS);
      return this.journal.close();
    } finally {
      for (const { store, machine } of this.#all) {
        machine.kill();
        await store.close();
      }
    }
  }

  /** Unlike the timers of a process, this one survives faults. */
  after(ms: number, run: () => void): void {
    this.#world.server.clock.after(ms, run);
  }

  /** Makes the next activity of a process's client start another process. */
  retire(retired: Process): void {
    retired.isDisturbed = true;
    for (const [client, each] of this.#current) if (each === retired) this.#current.delete(client);
  }

  /** @param client default: one that no activity has, with every permission and the lowest latency */
  connect(client = -1, onRequest: () => void = () => this.journal.countRequest()): Process {
    const { script, latenciesMs = {}, limited = [] } = this.#scenario;
    const { store, rate, process: machine } = this.#world.client();
    // Each simulated clock starts at the same Unix time.
    rate.wallShiftMs = this.#world.timeline.now;
    const latencyMs = latenciesMs[client] ?? 1;
    const random = seeded(crc32(`${this.#timing} ${client}`));
    store.faults.latencyMs = () => latencyMs * (0.9 + random.below(1_000) / 5_000);
    const faults = faultsOf(store);
    if (limited.includes(client)) {
      const grants = grantsFor(script.filter((each) => (each.client ?? 0) === client));
      restrict(this.#version, store, this.#world.server.keyspace.leases, grants);
    }
    for (const method of REQUESTS) {
      const send = store[method].bind(store);
      store[method] = (...request) => {
        onRequest();
        return send(...request);
      };
    }
    this.#version.configure?.(store);
    const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
    const q = new this.#version.core.Quorate(store, { sessionTtlMs: SESSION_TTL_MS, logger });
    const process = { store, machine, q, latencyMs, faults, isDisturbed: false, isInDoubt: false };
    this.#all.push(process);
    return process;
  }

  async #perform(activity: Activity): Promise<void> {
    const { kind, client = 0 } = activity;
    const process = this.#current.getOrInsertComputed(client, () => this.connect(client));
    if (kind === "observe" || kind === "watch") this.#pending.delete(activity);
    else this.#pending.set(activity, process);
    if (FEATURE_OF[kind] !== undefined) await whenRunning(process);
    const report = this.journal.reportOf(activity, process.latencyMs);
    await report.result("end", () => ACTIVITIES[kind]({ app: this, process, activity, report }));
    this.#pending.delete(activity);
  }
}
