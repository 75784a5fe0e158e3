/** The processes of a scenario: the operator's client, and the workers. */
import { runInThisContext } from "node:vm";
import type { EndedTask, Quorate, RunningTask } from "../../../../src/index.ts";
import { isReadOnly } from "../../../../src/server/state-machine/keyspace.ts";
import type { TxnResult } from "../../../../src/shared/wire/kv.ts";
import type { TypeName } from "../../../../src/simulator/cluster/steps/script.ts";
import type { Requests } from "./journal.ts";
import { type Host, type Input, Probe, type Shared } from "./probe.ts";
import { handlerSource, KEY_LIMITS, type Scenario } from "./scenario.ts";
import type { Version } from "./version.ts";

type World = InstanceType<Version["MemoryWorld"]>;
type Reads = Exclude<Requests, "commits">;
type Latencies = Readonly<Record<"operatorMs" | "workerMs", number>>;

const ignore = (): void => {};

/** The library keeps the logger of a client that was killed instead of closed, so it must not refer to the fleet. */
function loggerInto(warnings: string[]) {
  const warn = (...entry: unknown[]) => void warnings.push(JSON.stringify(entry));
  return { debug: ignore, info: ignore, warn, error: ignore };
}

export class Fleet {
  readonly operator: Quorate;
  /** The inputs of the followers that have run. */
  readonly followers: EndedTask[] = [];
  readonly #version: Version;
  readonly #scenario: Scenario;
  readonly #world: World;
  readonly #latencies: Latencies;
  readonly #shared: Shared;
  readonly #clients: ReturnType<World["client"]>[] = [];
  /** The workers of the workflows, oldest first. */
  readonly #workers: { drain(): Promise<unknown> }[] = [];
  /** By the ID of a task: the client that has last run it. */
  readonly #runners = new Map<string, Quorate>();
  readonly #reads: Record<Reads, number> = { "reads of workers": 0, "reads of the operator": 0 };

  constructor(version: Version, scenario: Scenario, world: World, latencies: Latencies, shared: Shared) {
    this.#version = version;
    this.#scenario = scenario;
    this.#world = world;
    this.#latencies = latencies;
    this.#shared = shared;
    this.operator = this.#connect(latencies.operatorMs, "reads of the operator");
  }

  start(): void {
    const { shipments, workers = 1, follows, calls, script } = this.#scenario;
    for (let count = 0; count < workers; count++) {
      this.#startWorkers(shipments === undefined ? ["flow", "child"] : ["flow"]);
      if (shipments === "remote") this.#startWorkers(["child"]);
    }
    if (follows) this.#startPlainWorker("alert", (ended: EndedTask) => void this.followers.push(ended));
    if (calls?.some(({ actions }) => actions.includes("digests.collect()")))
      this.#startPlainWorker("digest", (items: number[]) => this.#shared.journal.append("digests", items.join("+")));
    if (calls?.some(({ actions }) => actions.some((action) => action.startsWith("index.")))) this.#startIndexer();
    if (script.some((each) => each.kind === "onCancel" && each.name === "refund")) this.#startRefunds();
  }

  #startIndexer(): void {
    const { tasks } = this.#connect(this.#latencies.workerMs, "reads of workers");
    tasks.type<{ document: string; version: number }, void>("index").workBatch(
      (batch) => {
        for (const { input } of batch) this.#shared.journal.append(`index of ${input.document}`, `${input.version}`);
      },
      { maxWaitMs: this.#scenario.batchMs ?? 5_000 },
    );
  }

  #startRefunds(): void {
    const { tasks } = this.#connect(this.#latencies.workerMs, "reads of workers");
    const pay = (at: string): void => {
      const fails = this.#scenario.refundFails === true;
      this.#shared.journal.append(`payment of ${at}`, fails ? "fails" : "succeeds");
      if (fails) throw this.#shared.errors.create("nonRetryable", `injected <${at}>`);
    };
    tasks.define("refund", pay).start().on("failed", ignore);
  }

  async restart(downMs: number): Promise<void> {
    await this.#workers.shift()?.drain();
    await this.#shared.sleep(downMs);
    this.#startWorkers(["flow"]);
  }

  stall(id: string, ms: number): void {
    const { process } = this.#clients.find(({ store }) => store === this.#runners.get(id)?.store) ?? {};
    process?.pause();
    void this.#shared.sleep(ms).then(() => process?.resume());
  }

  /** Returns live counts of the keys that are read from now on. A range without keys counts as one. */
  countReads(): Readonly<Record<Reads, number>> {
    return Object.assign(this.#reads, { "reads of workers": 0, "reads of the operator": 0 });
  }

  async kill(): Promise<void> {
    for (const { store, process } of this.#clients) {
      process.kill();
      await store.close();
    }
  }

  #connect(latencyMs: number, cost: Reads): Quorate {
    const client = this.#world.client();
    const { store } = client;
    this.#clients.push(client);
    // Each simulated clock starts at the same Unix time.
    client.rate.wallShiftMs = this.#world.timeline.now;
    store.faults.latencyMs = () => 3 * latencyMs * this.#world.random.fraction() ** 2;
    const [range, txn] = [store.range.bind(store), store.txn.bind(store)];
    const counted = <T>(read: Promise<T>, count: (result: T) => number): Promise<T> => {
      read.then((result) => (this.#reads[cost] += Math.max(1, count(result))), ignore);
      return read;
    };
    store.range = (request, options) => counted(range(request, options), ({ kvs }) => kvs.length);
    store.txn = (request, options) =>
      isReadOnly(request) ? counted(txn(request, options), keysIn) : txn(request, options);
    this.#version.configure?.(store);
    return new this.#version.core.Quorate(store, { logger: loggerInto(this.#shared.journal.warnings) });
  }

  #startWorkers(kinds: readonly TypeName[]): void {
    const { attempts = 3, concurrency = 64, perKey, follows, join } = this.#scenario;
    const { journal, errors } = this.#shared;
    const q = this.#connect(this.#latencies.workerMs, "reads of workers");
    const compiled = runInThisContext(handlerSource(this.#scenario));
    const handler = async (input: Input, task: RunningTask): Promise<string> => {
      const { type = "flow", scope, round, exclusive } = input;
      const run = journal.beginRun(`${scope} ${round}`, { type, id: task.id, scope, exclusive }, task.signal);
      this.#runners.set(task.id, q);
      try {
        if (join !== undefined && /^w[1-9]$/.test(scope))
          journal.facts.set(`dependency of ${scope}`, (await task.dependencies()).map(({ state }) => state).join());
        return await compiled(input, task, new Probe(host, input, task, run));
      } finally {
        run.end();
      }
    };
    const whenEnded = { failed: "alert", cancelled: "alert" };
    const options = { attempts, retry: () => 300, errors: errors.declared, ...(follows && { whenEnded }) };
    const types = {
      flow: q.tasks.define("order", handler, { ...options, ...(perKey && { perKey: KEY_LIMITS[perKey] }) }),
      child: q.tasks.define("shipment", handler, options),
    };
    const host: Host = Object.assign(Object.create(this.#shared), {
      types,
      refunds: () => q.tasks.type<string, void>("refund"),
    });
    for (const kind of kinds) {
      const worker = types[kind].start({ concurrency });
      worker.on("failed", ignore);
      if (kind === "flow") this.#workers.push(worker);
    }
  }

  #startPlainWorker<T>(type: string, handler: (input: T) => void): void {
    this.#connect(this.#latencies.workerMs, "reads of workers").tasks.type<T, void>(type).work(handler);
  }
}

function keysIn({ responses }: TxnResult): number {
  const counts = responses.map((response) => {
    if (response.type === "txn") return keysIn(response.result);
    return response.type === "range" ? Math.max(1, response.result.kvs.length) : 0;
  });
  return counts.reduce((sum, count) => sum + count, 0);
}
