/** Prefetched work does not hold the event loop, however many handlers run. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";

const COUNT = 40;
const all = Array.from({ length: COUNT }, (_, at) => at);
const submit = (type) => type.submitAll(all.map((input) => ({ input })));
const send = (queue) => Promise.all(all.map((each) => queue.send(String(each))));

const KINDS = {
  tasks: async (q, work, concurrency) => {
    await submit(q.tasks.type("t"));
    q.tasks.type("t").work(work, { concurrency });
  },
  steps: async (q, work, concurrency) => {
    await submit(q.tasks.type("t"));
    q.tasks.type("t").work((_, task) => task.step("a", work), { concurrency });
  },
  "batches of tasks": async (q, work, concurrency) => {
    await submit(q.tasks.type("t"));
    q.tasks.type("t").workBatch(work, { concurrency, size: 1 });
  },
  messages: async (q, work, concurrency) => {
    await send(q.queue("q"));
    q.queue("q").process(work, { concurrency, prefetch: COUNT });
  },
  "messages of a topic": async (q, work, concurrency) => {
    await Promise.all(all.map((each) => q.topic("p").publish(String(each))));
    q.topic("p").group("g", { from: "earliest" }).process(work, { concurrency, prefetch: COUNT });
  },
  "batches of messages": async (q, work, concurrency) => {
    await send(q.queue("q"));
    q.queue("q").processBatch(work, { concurrency, size: 1 });
  },
};

for (const [kind, start] of Object.entries(KINDS)) {
  for (const concurrency of [1, COUNT]) {
    test(`slow synchronous ${kind} each get their own event-loop iteration, with concurrency ${concurrency}`, async (t) => {
      const world = new MemoryWorld();
      const { store } = world.client();
      const now = store.clock.now.bind(store.clock);
      let [calls, inIteration, most] = [0, 0, 0];
      t.mock.method(store.clock, "now", () => now() + 60 * calls);
      const work = () => {
        calls += 1;
        if (inIteration === 0) store.clock.soon(() => (inIteration = 0));
        most = Math.max(most, ++inIteration);
      };
      await world.runUntil(start(new Quorate(store), work, concurrency));
      await world.advance(5_000);
      assert.equal(calls, COUNT);
      assert.ok(most <= 2, `${most} handlers ran in one iteration`);
    });
  }
}
