/** Keeps only the latest finished tasks, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { rangeRequest } from "../../../src/client/kv/requests.ts";

const TWO_ROUNDS_MS = 130_000;

async function setUp(keepLatest) {
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  const type = q.tasks.type("t", { keepLatest, attempts: 1 });
  const worker = type.work((input) => (input === "fail" ? Promise.reject(new Error(input)) : input), {
    concurrency: 8,
  });
  worker.on("failed", () => undefined);
  // The worker loads it in real time.
  await import("../../../src/work/tasks/worker/services/trimmer.ts");
  const run = (promise) => world.runUntil(promise);
  const idsAfter = async (ms) => {
    await world.advance(ms);
    return (await run(Array.fromAsync(type.list()))).map(({ id }) => id);
  };
  return { world, q, type, worker, run, idsAfter };
}

test("each state keeps the tasks that finished last, and the others leave no keys", async () => {
  const { world, q, type, run, idsAfter } = await setUp({ done: 2, failed: 1 });
  await run(type.submit(1, { id: "a/é", delayMs: 20_000 }));
  await run(type.submit(1, { id: "waiting", delayMs: 3_600_000 }));
  await run((await run(type.submit(1, { id: "cancelled", delayMs: 20_000 }))).cancel());
  await run(
    type.submitAll(
      Array.from({ length: 150 }, (_, at) => ({ id: `old/é${at}`, input: at % 9 ? "x".repeat(at * 20) : "fail" })),
    ),
  );
  await world.advance(10_000);
  await run(
    type.submitAll([
      { id: "b", input: 1 },
      { id: "failed", input: "fail" },
    ]),
  );
  assert.equal((await idsAfter(55_000)).length, 155);
  assert.deepEqual(await idsAfter(TWO_ROUNDS_MS), ["a/é", "b", "cancelled", "failed", "waiting"]);
  const { kvs } = await run(q.store.range(rangeRequest("task/", { rangeEnd: "task0" })));
  assert.deepEqual(
    kvs.filter(({ key }) => key.includes("old")),
    [],
  );
});

test("with a count of 0, a waiting client gets a large result that was deleted while it was frozen", async () => {
  const { world, run, idsAfter } = await setUp({ done: 0 });
  const { store, process } = world.client();
  const large = "x".repeat(5_000);
  const handle = await run(new Quorate(store).tasks.type("t").submit(large, { delayMs: 59_000 }));
  const result = handle.result();
  await world.advance(58_000);
  process.pause();
  assert.equal((await idsAfter(60_000)).length, 1);
  assert.deepEqual(await idsAfter(TWO_ROUNDS_MS), []);
  process.resume();
  assert.equal(await run(result), large);
  await assert.rejects(run(handle.result()), { code: "TASK_UNKNOWN" });
});

test("a task stays while a dependant of another type is blocked or suspended", async () => {
  const { q, type, run, idsAfter } = await setUp({ done: 0 });
  const [needed] = await run(type.submitAll([{ id: "needed", input: 7 }, { input: 8 }]));
  const other = q.tasks.type("other");
  const dependant = await run(other.submit(null, { after: [needed] }));
  assert.deepEqual(await idsAfter(TWO_ROUNDS_MS), ["needed"]);
  other.work(async (_, task) => {
    await task.sleep("wait", TWO_ROUNDS_MS);
    return (await task.dependencies())[0].result;
  });
  assert.equal(await run(dependant.result()), 7);
  assert.deepEqual(await idsAfter(TWO_ROUNDS_MS), []);
});

test("a child stays while its parent is unfinished, or can be retried", async () => {
  const { q, type, worker, run, idsAfter } = await setUp({ done: 0 });
  const parents = q.tasks.type("parent", { attempts: 1 });
  let isFixed = false;
  parents
    .work(async (_, task) => {
      const results = await Promise.all([task.call("small", type, "x"), task.call("large", type, "x".repeat(5_000))]);
      await task.sleep("wait", TWO_ROUNDS_MS);
      assert.ok(isFixed);
      return results.join("").length;
    })
    .on("failed", () => undefined);
  const parent = await run(parents.submit(null));
  await assert.rejects(run(parent.result()), { code: "TASK_FAILED" });
  assert.equal((await idsAfter(TWO_ROUNDS_MS)).length, 2);
  isFixed = true;
  await run(parent.retry());
  assert.deepEqual([await run(parent.result()), worker.counts.done], [5_001, 2]);
  assert.deepEqual(await idsAfter(TWO_ROUNDS_MS), []);
});

test("an invalid count is rejected", () => {
  const q = new Quorate(new MemoryWorld().client().store);
  for (const keepLatest of [100, { done: -1 }, { failed: 100_001 }]) {
    assert.throws(() => q.tasks.type("t", { keepLatest }), { code: "INVALID_ARGUMENT", message: /keepLatest/ });
  }
});
