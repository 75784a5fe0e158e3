/** A cleanup is an ordinary step, and a cancelled task never returns to its normal path. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NonRetryableError, snooze, unavailable } from "../../src/core.ts";
import { Attempt } from "../../src/work/tasks/worker/attempt/attempt.ts";
import { addClient } from "../jobs/program.ts";
import { setUpHandler } from "./handler-fixture.ts";
import { denyWrites } from "./store-faults.ts";

const CANCELLED = { code: "TASK_CANCELLED" };
const CLEANUP_FAILED = { code: "TASK_FAILED", message: /it was cancelled, but "onCancel: refund" failed: .*down/ };
const down = () => Promise.reject(new Error("down"));
const broken = () => Promise.reject(new NonRetryableError("broken"));

/** A workflow that waits, or fails at `state.ship`, between two steps with cleanups and a last step. */
function order(state, events) {
  return async (_, task) => {
    task.onCancel("release", () => void events.push("release"));
    await task.step("reserve", () => void events.push("reserve"));
    task.onCancel("refund", async (step) => void (await state.refund?.(step), events.push("refund")));
    await task.step("charge", () => void events.push("charge"));
    await (state.ship ? task.step("check", () => state.ship()) : task.sleep("a day", 86_400_000));
    await task.step("ship", () => void events.push("ship"));
  };
}

async function begin(state, options = {}) {
  const [f, events] = [setUpHandler(), []];
  const started = await f.start(order(state, events), options);
  await f.world.advance(1_000);
  assert.deepEqual(events.splice(0), ["reserve", "charge"]);
  return { ...f, ...started, events };
}

for (const [options, expected] of [
  [{ attempts: 1 }, 5],
  [{ attempts: 8 }, 8],
  [{ steps: { attempts: 2 } }, 5],
  [{ steps: { attempts: 7 } }, 7],
] as const) {
  test(`with ${JSON.stringify(options)}, a cleanup has ${expected} attempts, and retry() repeats only that step`, async () => {
    const keys = [];
    const state = { refund: ({ key }) => keys.push(key) <= expected && down() };
    const { task, type, run, events, warnings, assertClean, name } = await begin(state, options);
    await run(task.cancel());
    await assert.rejects(run(task.result()), CLEANUP_FAILED);
    assert.deepEqual([keys.length, events, (await run(type.counts())).failed], [expected, ["release"], 1]);
    assert.equal(await run(type.retryFailed()), 1);
    await assert.rejects(run(task.result()), CANCELLED);
    assert.deepEqual([events, new Set(keys).size, warnings()], [["release", "refund"], 1, []]);
    await assertClean(name);
  });
}

test("a cleanup can snooze and be unavailable without using an attempt", async () => {
  const calls = [...Array(6).fill(() => snooze(60_000)), ...Array(6).fill(() => unavailable("restarting"))];
  const { task, run, events } = await begin({ refund: ({ attempt }) => (assert.equal(attempt, 1), calls.shift()?.()) });
  await run(task.cancel());
  await assert.rejects(run(task.result()), CANCELLED);
  assert.deepEqual([events, calls], [["refund", "release"], []]);
});

test("a task whose cleanup has failed stays failed, keeps its input, and can only be retried or removed", async () => {
  const { task, type, run, events } = await begin({ refund: down });
  await run(task.cancel());
  await assert.rejects(run(task.result()), CLEANUP_FAILED);
  assert.deepEqual([await run(task.cancel()), await run(type.cancelAll({ state: "failed" }))], [false, 0]);
  await assert.rejects(run(task.retry({ from: "charge" })), {
    code: "FAILED_PRECONDITION",
    message: /only its cleanup/,
  });
  const { outcome } = await run(task.rewind({ from: "charge", messages: "keep", includeFailed: true }));
  assert.deepEqual([outcome, (await run(task.status({ details: true }))).input], ["cancelling", null]);
  assert.equal(await run(task.retry({ keepSteps: true })), true);
  await assert.rejects(run(task.result()), CLEANUP_FAILED);
  assert.deepEqual([events, await run(task.remove())], [["release"], true]);
});

test("a handler that fails before it has registered its cleanups fails the task, and a retry runs them", async () => {
  const { start, run, world } = setUpHandler();
  const events = [];
  let isDown = false;
  const { task } = await start(async (_, { onCancel, receive }) => {
    if (isDown) throw new NonRetryableError("no config");
    onCancel("undo", () => void events.push("undo"));
    await receive("m");
  });
  await world.advance(1_000);
  isDown = true;
  await run(task.cancel());
  await assert.rejects(run(task.result()), /it was cancelled, but its cleanup failed: .*no config/);
  isDown = false;
  await run(task.retry());
  await assert.rejects(run(task.result()), CANCELLED);
  assert.deepEqual(events, ["undo"]);
});

test("a parent's retry repeats only the failed cleanup of its cancelled child", async () => {
  const [{ q, run, world, start }, events] = [setUpHandler(), []];
  const state = { refund: down };
  const child = q.tasks.define("child", order(state, events), { retry: () => 1 });
  child.start();
  const { task } = await start((_, { call }) => call("order", child, null), { attempts: 1 });
  await world.advance(1_000);
  await run(child.cancelAll());
  await assert.rejects(run(task.result()), CLEANUP_FAILED);
  state.refund = undefined;
  await run(task.retry());
  await assert.rejects(run(task.result()), /:call:order:1 was cancelled/);
  assert.deepEqual(events, ["reserve", "charge", "release", "refund"]);
});

for (const [cause, ship, options] of [
  ["a step", broken, {}],
  ["a step with one attempt", down, { attempts: 1 }],
  ["its deadline", undefined, { deadlineMs: 500 }],
] as const) {
  test(`cancel() runs the cleanups of a task that has failed at ${cause}, and no retry resumes it`, async () => {
    const state = { ship };
    const { task, type, run, events, warnings, assertClean, name } = await begin(state, options);
    await assert.rejects(run(task.result()), { code: "TASK_FAILED" });
    state.ship &&= () => null;
    assert.equal(await run(type.cancelAll()), 0);
    assert.deepEqual([await run(task.cancel()), await run(type.retryFailed())], [true, 0]);
    await assert.rejects(run(task.result()), CANCELLED);
    assert.deepEqual([events, warnings(), await run(task.cancel())], [["refund", "release"], [], false]);
    await assertClean(name);
  });
}

test("failed tasks without cleanups are cancelled at once, without a worker and in a full queue", async () => {
  const { define, run, assertClean, name } = setUpHandler();
  const type = define(broken, { maxLength: 1 });
  const worker = type.start();
  const tasks = [];
  for (const id of "abc") {
    tasks.push(await run(type.submit(null, { id })));
    await assert.rejects(run(tasks.at(-1).result()), /broken/);
  }
  await run(worker.drain());
  const waiting = await run(type.submit(null));
  assert.deepEqual([await run(tasks[0].cancel()), await run(type.cancelAll({ state: "failed" }))], [true, 2]);
  for (const task of tasks) assert.equal((await run(task.status())).state, "cancelled");
  assert.equal(await run(waiting.cancel()), true);
  await assertClean(name);
});

test("of a concurrent cancel() and retry(), the cancellation wins", async () => {
  for (const isRetryFirst of [true, false]) {
    const state = { ship: broken };
    const { task, type, worker, run, events } = await begin(state);
    await run(worker.drain());
    state.ship = () => null;
    const calls = [() => task.cancel(), () => task.retry()];
    await run(Promise.all((isRetryFirst ? calls.toReversed() : calls).map((call) => call())));
    type.start();
    await assert.rejects(run(task.result()), CANCELLED);
    assert.deepEqual(events, ["refund", "release"]);
  }
});

test("a task that fails before its worker has seen the cancellation is cancelled", async (t) => {
  const { define, run, pause } = setUpHandler();
  const events = [];
  const type = define(async (_, task) => {
    task.onCancel("undo", () => void events.push("undo"));
    await task.step("work", () => pause(2_000).then(broken));
  });
  type.start();
  const task = await run(type.submit(null));
  await run(pause(1_000));
  t.mock.method(Attempt.prototype, "cancel", () => undefined);
  await run(task.cancel());
  await assert.rejects(run(task.result()), CANCELLED);
  assert.deepEqual(events, ["undo"]);
});

for (const [form, rethrow] of Object.entries({
  rethrows: (error) => error,
  "throws another error": () => new NonRetryableError("failed"),
})) {
  test(`cancel() is refused after a catch block that compensates and ${form}`, async (t) => {
    const { start, run, world, name } = setUpHandler();
    let refunds = 0;
    const { task, type } = await start(async (_, { onCancel, step }) => {
      onCancel("refund", () => ++refunds);
      await step(`ship ${name}`, broken).catch(async (error) => {
        await step("refund", () => ++refunds);
        throw rethrow(error);
      });
    });
    await assert.rejects(run(task.result()), { code: "TASK_FAILED" });
    await assert.rejects(run(task.cancel()), {
      code: "FAILED_PRECONDITION",
      message: /not cancelled.*"ship .*remove\(\)/,
    });
    const warn = t.mock.method(process, "emitWarning", () => undefined);
    assert.equal(await run(type.cancelAll({ state: "failed" })), 0);
    assert.match(warn.mock.calls[0].arguments[0], /was not cancelled/);
    await world.advance(5_000);
    assert.deepEqual([refunds, (await run(task.status())).state], [1, "failed"]);
  });
}

for (const [call, cancel] of Object.entries({
  "cancel()": ({ task }, options) => task.cancel(options),
  "cancel() without descendants": ({ task }, options) => task.cancel({ ...options, allDescendants: false }),
  "cancelAll()": ({ type }, options) => type.cancelAll({ ...options, state: "failed" }),
  "cancelAll() of all types": ({ q }, options) => q.tasks.cancelAll({ ...options, state: "failed" }),
})) {
  test(`only with keepSteps, ${call} refunds an order whose audit step followed its failure`, async () => {
    const [{ q, start, run }, events] = [setUpHandler(), []];
    const { task, type } = await start(async (_, { onCancel, step }) => {
      onCancel("refund", () => void events.push("refund"));
      await step("ship", broken).finally(() => step("audit", () => void events.push("audit")));
    });
    await assert.rejects(run(task.result()), /broken/);
    await assert.rejects(run(task.cancel()), /use cancel\(\{ keepSteps: true \}\)/);
    await assert.rejects(run(cancel({ q, task, type }, { keepSteps: "false" })), { code: "INVALID_ARGUMENT" });
    await run(cancel({ q, task, type }, { keepSteps: false })).catch(({ code }) =>
      assert.equal(code, "FAILED_PRECONDITION"),
    );
    assert.equal((await run(task.status())).state, "failed");
    assert.equal(Number(await run(cancel({ q, task, type }, { keepSteps: true }))), 1);
    await assert.rejects(run(task.result()), CANCELLED);
    assert.deepEqual(events, ["audit", "refund"]);
  });
}

test("an earlier failure with a fallback does not keep a failed task from being cancelled", async () => {
  const { start, run } = setUpHandler();
  const { task } = await start(async (_, { onCancel, step }) => {
    onCancel("undo", () => null);
    await step("primary", broken).catch(() => step("backup", () => null));
    await step("ship", broken);
  });
  await assert.rejects(run(task.result()), /broken/);
  assert.equal(await run(task.cancel()), true);
  await assert.rejects(run(task.result()), CANCELLED);
});

test("a parent's cancellation leaves its failed child alone", async () => {
  const { q, start, run, world } = setUpHandler();
  const child = q.tasks.define("child", broken);
  child.start();
  const { task } = await start((_, { spawn, receive }) => spawn("c", child, null).then(() => receive("m")));
  await world.advance(1_000);
  await run(task.cancel());
  await assert.rejects(run(task.result()), CANCELLED);
  assert.equal((await run(child.counts())).failed, 1);
});

test("a client that may not write some descendants cancels the others, and says what is left", async () => {
  const { q, start, run, world, name } = setUpHandler();
  const types = ["denied", "permitted"].map((each) => q.tasks.type(each));
  const { task } = await start(async (isSecond, { spawn, continueWith, receive }) => {
    for (const type of types) await spawn(type.name, type, null);
    await (isSecond ? receive("m") : continueWith(true));
  });
  await world.advance(1_000);
  const waiting = () => run(Promise.all(types.map(async (type) => (await type.counts()).waiting)));
  const client = addClient(world);
  denyWrites(client.store, "denied");
  await assert.rejects(run(client.q.tasks.type(name).handle(task.id).cancel()), {
    code: "PERMISSION_DENIED",
    message: /cancellation of \S+ stands.*of type "denied"\..*repeat cancel\(\)/,
  });
  await assert.rejects(run(task.result()), CANCELLED);
  assert.deepEqual(await waiting(), [1, 0]);
  await run(task.cancel());
  assert.deepEqual(await waiting(), [0, 0]);
});

test("a refused cancellation stops the task's children only on request", async () => {
  const { q, start, run } = setUpHandler();
  const child = q.tasks.type("child");
  const { task } = await start(async (_, { spawn, step }) => {
    await spawn("c", child, null);
    await step("ship", broken).finally(() => step("close", () => null));
  });
  await assert.rejects(run(task.result()), /broken/);
  for (const [options, waiting] of [
    [{}, 1],
    [{ allDescendants: true }, 0],
  ]) {
    await assert.rejects(run(task.cancel(options)), { code: "FAILED_PRECONDITION" });
    assert.equal((await run(child.counts())).waiting, waiting);
  }
});
