/** `perType`, `keepMsByState` and `task.info()`, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { mockTask } from "../../src/testkit/mock-contexts.ts";
import { storedUnder } from "../workflows/store-faults.ts";
import { ignore, limitedType } from "./limits/type-limits.ts";

const HOUR = 3_600_000;

test("workers reach the concurrency and never exceed it, for a backlog with and without keys", async () => {
  const { addWorker, submit, finished, peak, now } = limitedType({ perType: { concurrency: 5 } });
  const handles = await submit(30, 200, (at) => (at % 2 ? { key: `k${at}` } : {}));
  const began = now();
  for (let count = 0; count < 3; count++) addWorker();
  await finished(handles);
  assert.equal(peak(), 5);
  assert.ok(now() - began < 2_000, `${now() - began} ms`);
});

test("a rate counts the starts of all workers, and tasks beyond it are ready but not runnable", async () => {
  const { world, run, type, addWorker, submit, starts } = limitedType({
    perType: { rate: { limit: 3, windowMs: 2_000 } },
  });
  addWorker();
  addWorker();
  await submit(8, 1);
  await world.advance(1_900);
  const { counts, runnable } = await run(type.stages());
  assert.deepEqual([starts.length, counts.ready, runnable.count], [3, 5, 0]);
  await world.advance(1_900);
  assert.equal(starts.length, 6);
});

function retention() {
  const { world, run, client, type } = limitedType({});
  const { store } = client();
  const start = async (options) => {
    const { tasks } = client().q;
    tasks
      .define("t", (isGood) => assert.ok(isGood, "bad"), { attempts: 1, ...options })
      .start()
      .on("failed", ignore);
    await world.advance(500);
  };
  /** A lease lasts a quarter longer than the retention. */
  const hoursKept = async (handle) => {
    await run(handle.result().catch(ignore));
    const [{ lease }] = storedUnder(world, `task/t//t/${handle.id}`);
    return Math.round(((await run(store.leaseState(lease, false))).grantedTtlSeconds * 800) / HOUR);
  };
  const cancelled = async (own = type) => {
    const handle = await run(own.submit(true, { delayMs: HOUR }));
    await run(handle.cancel());
    return handle;
  };
  return { world, run, client, type, start, hoursKept, cancelled };
}

test("each state has its own retention, whoever ends the task", async () => {
  const { run, client, type, start, hoursKept, cancelled } = retention();
  await start({ keepMs: 5 * HOUR, keepMsByState: { failed: 700 * HOUR, cancelled: 2 * HOUR } });
  assert.equal(await hoursKept(await run(type.submit(true))), 5);
  assert.equal(await hoursKept(await run(type.submit(false))), 700);
  assert.equal(await hoursKept(await cancelled()), 2);
  assert.equal(await hoursKept(await run(type.submit(true, { after: [await cancelled()] }))), 700);
  assert.equal(await hoursKept(await cancelled(client().q.tasks.type("t", { keepMs: 9 * HOUR }))), 9);
});

test("workers that each keep another state longer do not take turns in the record", async () => {
  const { world, start, hoursKept, cancelled } = retention();
  await start({ keepMsByState: { done: 90 * HOUR, cancelled: HOUR } });
  await start({ keepMsByState: { done: HOUR, cancelled: 50 * HOUR } });
  await start({});
  assert.equal(await hoursKept(await cancelled()), 50);
  assert.equal(storedUnder(world, "task/t//o/settings")[0].version, 2);
});

test("invalid limits and times are refused", () => {
  const { q } = limitedType({}).client();
  for (const options of [
    { perType: { concurrency: 0 } },
    { perType: { rate: { limit: 1 } } },
    { keepMsByState: { done: -1 } },
  ] as const) {
    assert.throws(() => q.tasks.type("t", options), { code: "INVALID_ARGUMENT", message: /perType|keepMsByState/ });
  }
});

test("info() describes the submission after a retry and a sleep, in a batch and in a mock", async () => {
  const { run, client } = limitedType({});
  const { q } = client();
  const [single, batch] = ["single", "batch"].map((name) => q.tasks.type(name, { attempts: 3, retry: () => 50 }));
  let seen;
  single.work(async (_, { info, attempt, sleep }) => {
    seen.push(info());
    if (attempt === 1) throw new Error("again");
    await sleep("s", 2_000);
  });
  batch.workBatch(([task]) => void seen.push(task.info()));
  for (const type of [single, batch]) {
    for (const [options, expected] of [
      [{}, { key: null, labels: {}, priority: 5, maxAttempts: 3 }],
      [
        { key: "é/1", labels: { a: "b" }, priority: 2, attempts: Infinity, delayMs: 100 },
        { key: "é/1", labels: { a: "b" }, priority: 2, maxAttempts: Infinity },
      ],
    ] as const) {
      seen = [];
      const handle = await run(type.submit(null, options));
      await run(handle.result());
      const { submittedAt } = await run(handle.status({ details: true }));
      assert.deepEqual(seen, Array(type === single ? 3 : 1).fill({ ...expected, submittedAt }));
    }
  }
  assert.deepEqual(mockTask().info(), { key: null, labels: {}, priority: 5, submittedAt: 0, maxAttempts: 5 });
});
