/** The state of one run of a plan, which its handlers, its operator and its rules share. */

import type { MemoryClient, MemoryWorld } from "../../../../src/client/connection/testing/memory-world.ts";
import type { Quorate, SubmitOptions, TaskReference, TaskType } from "../../../../src/index.ts";
import type { SeededRandom } from "../../../../src/server/consensus/random.ts";
import { pick } from "../../../../src/simulator/cluster/plan/pick.ts";
import { limitRunCache, NO_CACHE } from "../../../../src/work/tasks/worker/shared/run-cache.ts";
import type { History } from "../history.ts";
import type { MemoryLibrary } from "../library.ts";
import type { Input } from "../probe.ts";
import { broken, type Finding } from "../rules/finding.ts";
import { KEYS, type Settings, SUBMIT_OPTIONS, settingsOf } from "./options.ts";
import { drawnFrom, type Plan, randomFor } from "./plan.ts";

/** All have the plan's options. `item` has a batch handler. */
export const TYPES = ["flow", "child", "item"] as const;
export type TypeName = (typeof TYPES)[number];

export interface FamilyInput extends Input {
  readonly family: number;
}

export type Type = TaskType<FamilyInput, string>;

/** A submitted task and its children. */
export interface Family {
  readonly history: History;
  readonly options: SubmitOptions;
  readonly submittedAt: number;
  /** For each rewind and `retry({ from })`, the first label that may repeat. */
  readonly repeatsFrom: number[];
  task?: TaskReference;
}

export interface Client extends MemoryClient {
  readonly q: Quorate;
  readonly types: Record<TypeName, Type>;
  sleep(this: void, ms: number): Promise<void>;
}

/** An unchanged, valid program on a healthy store must cause none of these. */
const ALARMS =
  /^QUORATE_(OUTCOME_REFUSED|PARENT_NOT_NOTIFIED|CHANGED_PATH|CLEANUP_BLOCKED|CLEANUP_FAILED|SESSION_LOST|NOT_REGISTERED)$/;

export class Trial {
  readonly plan: Plan;
  readonly library: MemoryLibrary;
  readonly world: MemoryWorld;
  readonly settings: Settings;
  readonly families: Family[] = [];
  readonly findings: Finding[] = [];
  readonly trace: string[] = [];
  /** The dimensions that have had an effect. */
  readonly reached: Set<string> = new Set();
  /** When a worker reported each task as done. */
  readonly completed: Map<string, number> = new Map();
  /** The tasks that have failed, and have not run since. */
  readonly failed: Set<string> = new Set();
  /** The tasks that the operator may have deleted, and those that it may have made due early. */
  readonly removed: Set<string> = new Set();
  readonly hastened: Set<string> = new Set();
  readonly #submitOptions: [string, (typeof SUBMIT_OPTIONS)[string]][];

  constructor(library: MemoryLibrary, plan: Plan) {
    this.plan = plan;
    this.library = library;
    this.world = new library.MemoryWorld(plan.seed);
    this.settings = settingsOf(plan, library);
    this.#submitOptions = drawnFrom(plan, SUBMIT_OPTIONS);
  }

  get now(): number {
    return this.world.server.clock.now();
  }

  has(dimension: string): boolean {
    return this.plan.dimensions.includes(dimension);
  }

  /** Returns whether the plan has the dimension, which then counts as reached. */
  use(dimension: string): boolean {
    if (this.has(dimension)) this.reached.add(dimension);
    return this.has(dimension);
  }

  note(line: string): void {
    this.trace.push(`${this.now.toFixed(1)} ${line}`);
  }

  report(kind: string, detail: string): void {
    this.note(`BROKEN ${kind}: ${detail}`);
    if (!this.findings.some((each) => each.kind === kind)) this.findings.push(broken(kind, detail));
  }

  /** Without latency, a client's calls take no time, so no other client acts during them. */
  connect(name: string, maxLatencyMs: number): Client {
    const client = this.world.client();
    // The checks of limits count a handler from its call until its signal aborts, which a cached run would outlast.
    limitRunCache(client.store, NO_CACHE);
    // A new clock starts at zero.
    client.rate.wallShiftMs = this.now;
    const random = randomFor(this.plan.seed, name);
    client.store.faults.latencyMs = () => maxLatencyMs * (0.5 + random.fraction() / 2);
    const q = new this.library.core.Quorate(client.store, {
      ...this.settings.client,
      logger: loggerFor(new WeakRef(this)),
    });
    const type = (each: TypeName): Type => q.tasks.type(each, this.settings.type);
    return {
      ...client,
      q,
      types: { flow: type("flow"), child: type("child"), item: type("item") },
      sleep: (ms) => new Promise((resolve) => client.store.clock.after(ms, resolve)),
    };
  }

  /** Draws the options of one submission. */
  submitOptions(random: SeededRandom, earlier: readonly TaskReference[] = []): SubmitOptions {
    let options: SubmitOptions = this.settings.type.perKey && random.bernoulli(0.8) ? { key: pick(random, KEYS) } : {};
    for (const [, draw] of this.#submitOptions) {
      const next = { ...options, ...draw(random, this.families.length, earlier) };
      if (random.bernoulli(0.5) && !(next.debounce && (next.id || next.unique))) options = next;
    }
    return options;
  }
}

/** The library keeps the logger of a client that was never closed, which must not keep the whole trial. */
function loggerFor(trial: WeakRef<Trial>): NonNullable<Settings["client"]["logger"]> {
  const ignore = (): void => undefined;
  const warn = ({ code, scope }: Record<string, unknown>, text: string): void => {
    if (scope === "process" || !String(code).startsWith("QUORATE_")) return;
    trial.deref()?.note(`${String(code)}: ${text}`);
    if (ALARMS.test(String(code))) trial.deref()?.report(`workers: warned with ${String(code)}`, text);
  };
  return { debug: ignore, info: ignore, warn, error: warn };
}
