/** `retryFailed()` runs a failed child only while that is of use to its parent. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { changeTasks, findTasks } from "../../../src/dashboard/server/routes/task-matches.ts";
import { never, setUpHandler } from "../handler-fixture.ts";

const ignore = () => undefined;

/** Runs a parent whose child fails until the scene is returned. */
async function scene(handler, options = {}) {
  const f = setUpHandler();
  const { q, run, world } = f;
  const state = { isDown: true, charges: 0 };
  const charge = f.define(() => (assert.ok(!state.isDown), ++state.charges), { attempts: 1 });
  charge.start().on("failed", ignore);
  const middle = q.tasks.define("middle", (_, task) => task.call("charge", charge, null), { attempts: 1 });
  middle.start().on("failed", ignore);
  const order = q.tasks.define("order", (_, task) => handler(task, charge, middle), { attempts: 1, ...options });
  const worker = order.start().on("failed", ignore);
  const parent = await run(order.submit(null));
  await world.advance(120_000);
  state.isDown = false;
  /** Returns the number of retried tasks, and that of all charges. */
  const retryFailed = async (given?) => {
    const count = await run(charge.retryFailed(given));
    await world.advance(2_000);
    return [count, state.charges];
  };
  return { ...f, state, charge, parent, worker, retryFailed };
}

const called = (task, child) => task.call("charge", child, null);
const caught = (task, child) => called(task, child).catch(ignore);
const spawned = (task, child) => task.spawn("charge", child, null).then(ignore);
const thenWaits = (first) => (task, child) => first(task, child).then(() => task.receive("go"));
const cancel = ({ run, parent }) => run(parent.cancel());
const withCleanup = (cleanup) => (task, child) => (task.onCancel("undo", cleanup), thenWaits(spawned)(task, child));

for (const [name, handler, reason, { before = ignore, options = {} } = {}] of [
  ["a call whose parent is done", caught, /is done/],
  ["a call whose parent has continued", thenWaits(caught), /already has its failure/],
  ["a call whose parent has expired", caught, /no longer exists/, { options: { keepMs: 1_000 } }],
  ["a call whose failed parent was replaced", (task, _, middle) => caught(task, middle), /has failed, and .* is done/],
  ["a call whose failed parent was cancelled", called, /was cancelled/, { before: cancel }],
  ["a spawn whose parent was cancelled", thenWaits(spawned), /was cancelled/, { before: cancel }],
  ["a spawn whose parent is cleaning up", withCleanup(never), /was cancelled/, { before: cancel }],
  ["a spawn whose parent's cleanup has failed", withCleanup(assert.fail), /was cancelled/, { before: cancel }],
] as const) {
  test(`the child of ${name} is skipped with a warning, unless it is included`, async () => {
    const f = await scene(handler, options);
    await before(f);
    await f.world.advance(2_000);
    for (const round of [1, 2]) {
      assert.deepEqual(await f.retryFailed(), [0, 0]);
      const warnings = f.warnings().filter((text) => text.startsWith("QUORATE_RETRY_REFUSED"));
      assert.equal(warnings.length, round);
      assert.match(warnings.at(-1), reason);
    }
    assert.deepEqual(await f.retryFailed({ includeAbandoned: true }), [1, 1]);
  });
}

for (const [name, handler, options] of [
  ["a call whose parent has failed", called],
  ["a call whose parent and grandparent have failed", (task, _, middle) => called(task, middle)],
  ["a spawn whose parent runs", thenWaits(spawned)],
  ["a spawn whose parent is done", spawned],
  ["a spawn whose parent has expired", spawned, { keepMs: 1_000 }],
] as const) {
  test(`the child of ${name} is retried, also a second time`, async () => {
    const { run, parent, state, retryFailed, warnings } = await scene(handler, options);
    if (options) await assert.rejects(run(parent.status()), { code: "TASK_UNKNOWN" });
    state.isDown = true;
    assert.deepEqual(await retryFailed(), [1, 0]);
    state.isDown = false;
    assert.deepEqual(await retryFailed(), [1, 1]);
    assert.doesNotMatch(warnings().join(), /RETRY_REFUSED/);
  });
}

test("a child that its retried parent awaits is retried", async () => {
  const { run, parent, worker, retryFailed } = await scene(called);
  await run(worker.drain());
  await run(parent.retry());
  assert.deepEqual(await retryFailed(), [1, 1]);
});

test("skipped children share one warning, do not count toward the limit, and take their own retry()", async () => {
  const { run, charge, retryFailed, warnings } = await scene((task, child) =>
    Promise.allSettled([called(task, child), called(task, child), called(task, child), spawned(task, child)]),
  );
  assert.deepEqual(await retryFailed({ limit: 1 }), [1, 1]);
  assert.deepEqual(await retryFailed(), [0, 1]);
  const [, id] = /3 failed children were not retried.*For the task (\S+),.*includeAbandoned/.exec(warnings().at(-1));
  await run(charge.handle(id).retry());
  assert.equal(await run(charge.handle(id).result()), 2);
});

test("the dashboard's retry of counted tasks skips the same children", async () => {
  const { q, run, world, charge, state } = await scene((task, child) =>
    Promise.allSettled([called(task, child), called(task, child), spawned(task, child)]),
  );
  const context = { q, call: { signal: new AbortController().signal, timeoutMs: 60_000 } };
  const { type } = charge.childType.typeContext;
  const { tasks } = await run(findTasks.run({ type }, context));
  const { changed, skipped } = await run(changeTasks.run({ type, tasks, operation: "retry" }, context));
  await world.advance(2_000);
  assert.deepEqual([tasks.length, changed, skipped.length, state.charges], [3, 1, 2, 1]);
  for (const { reason } of skipped) assert.match(reason, /its parent .* is done/);
});

test("the failed cleanup of a cancelled parent's child is retried", async () => {
  const { q, run, world, define } = setUpHandler();
  let [isDown, refunds] = [true, 0];
  const refund = () => (assert.ok(!isDown), ++refunds);
  const charge = define((_, task) => (task.onCancel("refund", refund), task.receive("go")), { attempts: 1 });
  const order = q.tasks.define("order", (_, task) => called(task, charge));
  for (const type of [charge, order]) type.start().on("failed", ignore);
  const parent = await run(order.submit(null));
  await world.advance(5_000);
  await run(parent.cancel());
  await world.advance(60_000);
  isDown = false;
  assert.equal(await run(charge.retryFailed()), 1);
  await world.advance(5_000);
  assert.equal(refunds, 1);
});
