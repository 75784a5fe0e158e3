/** A fleet of workers and producers of one task type in virtual time, which counts what they ask of the store. */
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { addClient } from "./program.ts";

export class Fleet extends MemoryWorld {
  /** `events` counts watch responses, and `watches` the watches opened. `scans` are the reads after wake-ups. */
  readonly cost = { writes: 0, reads: 0, watches: 0, events: 0, scans: 0 };
  readonly workers = [];
  readonly producers = [];
  /** `waitedMs` is the time since the submission. */
  readonly starts = [];
  readonly #typeOptions;

  constructor({ seed = 1, producers = 4, typeOptions = {} } = {}) {
    super(seed);
    this.#typeOptions = typeOptions;
    for (let n = 0; n < producers; n++) this.producers.push(this.#client());
  }

  #client() {
    const client = addClient(this);
    const { store } = client;
    const { cost } = this;
    const [txn, range, watch] = [store.txn.bind(store), store.range.bind(store), store.watch.bind(store)];
    store.txn = (request, options) => {
      cost[request.success.every(({ type }) => type === "range") ? "reads" : "writes"]++;
      if (options?.consistency === "session") cost.scans++;
      return txn(request, options);
    };
    store.range = (request, options) => {
      cost.reads++;
      return range(request, options);
    };
    store.watch = (request, options) => {
      const batches = watch(request, options);
      cost.watches++;
      return {
        ready: batches.ready,
        async *[Symbol.asyncIterator]() {
          for await (const batch of batches) {
            cost.events++;
            yield batch;
          }
        },
      };
    };
    return { ...client, type: client.q.tasks.type("job", this.#typeOptions) };
  }

  fraction() {
    return (1 + this.producers[0].store.random.uint32()) / 2 ** 32;
  }

  /** Adds workers whose handlers call `before`, and then take the task's `ms`. */
  addWorkers(count, options = {}, before = (_task): unknown => undefined) {
    return Array.from({ length: count }, () => {
      const client = this.#client();
      const handle = async ({ at, ms, label }, task) => {
        this.starts.push({ member, label, waitedMs: this.timeline.now - at });
        await before(task);
        await client.sleep(ms);
      };
      const member = { ...client, worker: client.type.work(handle, { concurrency: 10, ...options }) };
      this.workers.push(member);
      return member;
    });
  }

  submit(options = {}, ms = 100 + 300 * this.fraction(), label = "") {
    const { type } = this.producers[Math.ceil(this.fraction() * this.producers.length) - 1];
    return type.submit({ at: this.timeline.now, ms, label }, options);
  }

  /** Calls `submit` at exponentially distributed intervals. */
  async flow(count, perSecond, submit = (_n): Promise<unknown> => this.submit()) {
    const submitted = [];
    for (let n = 0; n < count; n++) {
      submitted.push(submit(n));
      await this.advance((-1_000 / perSecond) * Math.log(this.fraction()));
    }
    await this.runUntil(Promise.all(submitted));
  }

  /** Returns the cost of each task of a flow, beyond that of the idle fleet, and the idle requests per second. */
  async costPerTask(count, perSecond, submit?, idleMs = 4_000) {
    await this.advance(2_500);
    const idle = await this.#measure(() => this.advance(idleMs));
    const busy = await this.#measure(async () => {
      await this.flow(count, perSecond, submit);
      await this.advance(1_000);
    });
    const [writes, reads, watches, events, scans] = Object.keys(this.cost).map(
      (name) => (busy[name] - (idle[name] * busy.ms) / idle.ms) / count,
    );
    const idlePerSecond = (1_000 * (idle.reads + idle.writes)) / idle.ms;
    return { requests: writes + reads + watches, writes, reads, events, scans, idlePerSecond };
  }

  async #measure(run) {
    const before = { ...this.cost, ms: this.timeline.now };
    await run();
    const after = { ...this.cost, ms: this.timeline.now };
    return Object.fromEntries(Object.keys(after).map((name) => [name, after[name] - before[name]]));
  }
}
