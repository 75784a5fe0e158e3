/** Counts what an empty task of a backlog and a single call cost the client. The member has its own thread, and is not counted. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { GCProfiler, getHeapStatistics, promiseHooks } from "node:v8";
import { start } from "../../../src/index.ts";

const TASKS = 4_000;
const MAX_PROMISES = 19;
const MAX_BYTES = 27_000;
const CALLS = 50;
/** Code that V8 has not optimized yet allocates more. */
const MAX_WARM_UP_ROUNDS = 10;

function countPromises() {
  let count = 0;
  const stop = promiseHooks.onInit(() => count++);
  return () => {
    stop();
    return count;
  };
}

function countBytes() {
  const [profiler, before] = [new GCProfiler(), getHeapStatistics().used_heap_size];
  profiler.start();
  return () => {
    const growth = getHeapStatistics().used_heap_size - before;
    const freed = ({ beforeGC, afterGC }) => beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
    return profiler.stop().statistics.reduce((sum, collection) => sum + freed(collection), growth);
  };
}

async function perTask(type, count, onHandled = () => undefined) {
  await type.submitAll(Array.from({ length: TASKS }, (_, input) => ({ input })));
  const [done, stop] = [Promise.withResolvers(), count()];
  let handled = 0;
  const handle = async () => {
    onHandled();
    if (++handled === TASKS) done.resolve();
  };
  const worker = type.work(handle, { concurrency: 32 });
  await done.promise;
  await worker.drain();
  return stop() / TASKS;
}

test("an empty task stays within its budgets of promises and allocated bytes", async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-budget-"));
  t.after(() => rmSync(dataDir, { recursive: true, force: true }));
  await using q = await start({ dataDir, sessionTtlMs: 3_600_000 });
  // On a busy machine the handlers would look slow, and the worker would claim smaller batches.
  const { clock } = q.store;
  const [now, after, startedAt] = [clock.now.bind(clock), clock.after.bind(clock), clock.now()];
  clock.now = () => startedAt + (now() - startedAt) / 1_000;
  clock.after = (ms, ...rest) => after(ms < 50 ? ms : 1_000 * ms, ...rest);

  const promises = await perTask(q.tasks.type("promises"), countPromises);
  let bytes = Number.POSITIVE_INFINITY;
  for (let round = 0; round <= MAX_WARM_UP_ROUNDS && bytes > MAX_BYTES; round++) {
    bytes = await perTask(q.tasks.type(`bytes ${round}`), countBytes);
  }
  t.diagnostic(`${promises.toFixed(1)} promises and ${Math.round(bytes)} bytes per task`);
  assert.ok(promises <= MAX_PROMISES, `${promises} promises`);
  assert.ok(bytes <= MAX_BYTES, `${bytes} bytes`);

  await t.test("the next claim is sent while the handlers run", async () => {
    const txn = q.store.txn.bind(q.store);
    let [isSent, overlapped] = [false, 0];
    q.store.txn = (request, options) => {
      isSent = true;
      // Runs when no handler is left in the microtask queue.
      process.nextTick(() => (isSent = false));
      return txn(request, options);
    };
    const share = await perTask(
      q.tasks.type("overlap"),
      () => () => overlapped,
      () => (overlapped += Number(isSent)),
    );
    t.diagnostic(`${share} of the handlers follow a request`);
    assert.ok(share >= 0.5, `${share} of the handlers`);
  });
});

test("a single call stays within its budgets of requests and promises", async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-budget-"));
  t.after(() => rmSync(dataDir, { recursive: true, force: true }));
  await using q = await start({ dataDir, sessionTtlMs: 3_600_000 });
  const [counter, type] = [q.counter("a"), q.tasks.type("a")];
  const budgets = [
    { name: "a put", requests: 1, maxPromises: 16, call: () => q.kv.put("a", "a") },
    { name: "a lock", requests: 2, maxPromises: 60, call: async () => await (await q.lock("a").acquire()).release() },
    { name: "an addition", requests: 1, maxPromises: 39, call: () => counter.add(1) },
    { name: "a submission", requests: 1, maxPromises: 51, call: () => type.submit(1) },
  ];
  for (const { name, requests, maxPromises, call } of budgets) {
    await t.test(name, async (t) => {
      await call();
      const methods = ["txn", "range", "put", "deleteRange", "watch", "grantLease", "leaseState"];
      const mocks = methods.map((method) => t.mock.method(q.store, method).mock);
      const sent = () => mocks.reduce((sum, mock) => sum + mock.callCount(), 0);
      // The cheapest call is the one that no background work has overlapped.
      let promises = Number.POSITIVE_INFINITY;
      for (let done = 0; done < CALLS; done++) {
        const stop = countPromises();
        await call();
        promises = Math.min(promises, stop());
      }
      t.diagnostic(`${promises} promises`);
      assert.equal(sent(), requests * CALLS);
      assert.ok(promises <= maxPromises, `${promises} promises`);
    });
  }
});
