/** Counts the store's work for tasks that arrive one by one and take time, on the simulated clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { addClient } from "../program.ts";

const keysIn = (responses) =>
  responses.reduce(
    (sum, { type, result }) =>
      sum + (type === "range" ? result.kvs.length : type === "txn" ? keysIn(result.responses) : 0),
    0,
  );

class Load extends MemoryWorld {
  cost = { writes: 0, reads: 0, keysRead: 0, watchResponses: 0, timerWakeUps: 0 };
  readonly producer = this.#client();
  readonly type = this.producer.q.tasks.type("mail");

  #client() {
    const client = addClient(this);
    const { store } = client;
    const [txn, watch, after] = [store.txn.bind(store), store.watch.bind(store), store.clock.after.bind(store.clock)];
    const count = (name, by = 1) => (this.cost[name] += by);
    store.txn = async (request, options) => {
      const reply = await txn(request, options);
      count(request.success.every(({ type }) => type === "range") ? "reads" : "writes");
      count("keysRead", keysIn(reply.responses));
      return reply;
    };
    store.watch = async function* (request, options) {
      for await (const batch of watch(request, options)) {
        count("watchResponses");
        yield batch;
      }
    };
    // The shortest timers are the simulated store's latency.
    store.clock.after = (ms, run, held) =>
      after(
        ms,
        () => {
          count("timerWakeUps", Number(ms >= 2));
          run();
        },
        held,
      );
    return { ...client, sleep: (ms) => new Promise((resolve) => after(ms, resolve)) };
  }

  fraction() {
    return (1 + this.producer.store.random.uint32()) / 2 ** 32;
  }

  /** Returns the inputs that the worker has started. */
  worker(concurrency = 10, handlerMs = () => 100 + 300 * this.fraction()) {
    const { q, sleep } = this.#client();
    const started = [];
    const handle = async (input) => {
      started.push(input);
      await sleep(handlerMs());
    };
    q.tasks.type("mail").work(handle, { concurrency });
    return started;
  }

  /** Submits the numbers below `count` at exponentially distributed intervals, without waiting for the responses. */
  async submit(count, meanGapMs = 10, options = {}) {
    const submitted = [];
    for (let n = 0; n < count; n++) {
      submitted.push(this.type.submit(n, options));
      await this.advance(-meanGapMs * Math.log(this.fraction()));
    }
    return await this.runUntil(Promise.all(submitted));
  }

  async assertBudgets(t, tasks, run, budgets) {
    const before = { ...this.cost };
    await run();
    const costs = Object.keys(budgets).map((name) => [name, (this.cost[name] - before[name]) / tasks]);
    t.diagnostic(costs.map(([name, cost]) => `${name}: ${cost.toFixed(2)}`).join(", "));
    for (const [name, cost] of costs) assert.ok(cost <= budgets[name], `${cost} ${name} per task`);
  }
}

test("at 100 tasks a second on four workers, a task stays within its budgets", async (t) => {
  // With this seed, every worker owns a partition. A worker without one steals instead.
  const load = new Load(2);
  const workers = [1, 2, 3, 4].map(() => load.worker());
  await load.submit(100);
  const budgets = { writes: 3.25, reads: 1.5, keysRead: 4, watchResponses: 4.8, timerWakeUps: 1.4 };
  await load.assertBudgets(t, 400, () => load.submit(400), budgets);
  await load.advance(500);
  assert.equal(workers.flat().length, 500);
});

test("a slow task of a backlog stays within its budgets", async (t) => {
  const load = new Load();
  await load.runUntil(load.type.submitAll(Array.from({ length: 1_500 }, (_, input) => ({ input }))));
  const workers = [1, 2, 3, 4].map(() => load.worker(32, () => 250 + 500 * load.fraction()));
  const run = () => load.timeline.run(60_000, () => workers.reduce((sum, { length }) => sum + length, 0) >= 500);
  await load.assertBudgets(t, 500, run, { writes: 1.7, reads: 0.25, keysRead: 38 });
});

test("one worker starts overlapping submissions in their order", async () => {
  const load = new Load();
  const started = load.worker(100, () => 5);
  await load.advance(100);
  await load.submit(400, 2);
  await load.advance(500);
  assert.deepEqual(started, [...Array(400).keys()]);
});

test("a worker that joins a steady flow gets tasks, although the others have free handlers", async () => {
  const load = new Load();
  load.worker(100);
  load.worker(100);
  await load.submit(50);
  const started = load.worker(100);
  await load.submit(100);
  assert.ok(started.length >= 10, `${started.length} tasks`);
});

test("a steady flow keeps tasks with one affinity on one worker", async () => {
  const load = new Load();
  const workers = [1, 2, 3].map(() => load.worker(200));
  await load.submit(100);
  await load.advance(50);
  for (const started of workers) started.length = 0;
  await load.submit(8, 1, { affinity: "a" });
  await load.advance(50);
  assert.deepEqual(workers.map(({ length }) => length).filter(Boolean), [8]);
});

test("a task's start time is stored after 200 ms on a worker that writes nothing else", async () => {
  const load = new Load();
  load.worker(10, () => 5_000);
  await load.advance(100);
  const handles = await load.submit(3, 40);
  await load.advance(220);
  for (const handle of handles) assert.ok((await load.runUntil(handle.status({ details: true }))).worker.startedAt);
});
