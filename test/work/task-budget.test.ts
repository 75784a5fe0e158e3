/** Counts what a worker creates for each empty task of a backlog. The member has its own thread, and is not counted. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { GCProfiler, getHeapStatistics, promiseHooks } from "node:v8";
import { start } from "../../src/index.ts";

const TASKS = 4_000;
const MAX_PROMISES = 20;
const MAX_BYTES = 28_000;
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

async function perTask(type, count) {
  await type.submitAll(Array.from({ length: TASKS }, (_, input) => ({ input })));
  const [done, stop] = [Promise.withResolvers(), count()];
  let handled = 0;
  const worker = type.work(async () => void (++handled === TASKS && done.resolve()), { concurrency: 32 });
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
});
