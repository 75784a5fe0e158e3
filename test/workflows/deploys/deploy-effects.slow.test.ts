/** A deploy neither repeats nor skips an effect. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { snooze } from "../../../src/client/context/snooze.ts";
import { NonRetryableError } from "../../../src/work/handlers/non-retryable.ts";
import { addClient } from "../../jobs/program.ts";
import { never, setUpHandler } from "../handler-fixture.ts";
import { killAtWrite } from "../store-faults.ts";

const CANCELLED = { code: "TASK_CANCELLED" };
const lost = () => Promise.reject(new Error("lost"));

/** Starts a task with `handler`. `deploy` replaces its worker. */
async function begin(handler, options = {}) {
  const fixture = setUpHandler();
  const { start, define, run, world } = fixture;
  const { task, worker: first } = await start(handler, { retry: () => 5_000, ...options });
  let worker = first;
  await world.advance(1_000);
  const deploy = async (next) => {
    await run(worker.drain({ timeoutMs: 100 })).catch(({ code }) => assert.equal(code, "TIMEOUT"));
    worker = define(next, options).start();
  };
  return { ...fixture, task, deploy };
}

const patchedCharge = (_, { step, patched }) => (patched("p") ? step("B", () => "B") : step("A", () => "A"));
const afterReserve = (handler) => (input, task) => task.step("reserve", () => 1).then(() => handler(input, task));

for (const [cause, charge, stepOptions, options] of [
  ["a failure", lost],
  ["its timeout", never, { timeoutMs: 100 }],
  ["its backoff", lost, { retry: () => 5_000 }],
  ["runMs", never, {}, { runMs: 500 }],
  ["a drain", never],
  ["a snooze", () => snooze(5_000)],
  ["the task's last failure", lost, {}, { attempts: 1 }],
  ["the deadline", never, {}, { deadlineMs: 500 }],
] as const) {
  test(`a task stays in the old branch if its step was interrupted by ${cause}`, async () => {
    for (const wrap of [(handler) => handler, afterReserve]) {
      const { task, deploy, run, warnings } = await begin(
        wrap((_, { step }) => step("A", charge, stepOptions)),
        options,
      );
      await deploy(wrap(patchedCharge));
      await run(task.retry());
      assert.deepEqual([await run(task.result()), warnings()], ["A", []]);
    }
  });
}

test("a task that was interrupted before the patch takes the new branch", async () => {
  const { task, deploy, run } = await begin((_, { step }) => step("reserve", lost));
  await deploy(afterReserve(patchedCharge));
  assert.equal(await run(task.result()), "B");
});

test("a discarded step binds the task only once it has started again", async () => {
  for (const startsAgain of [false, true]) {
    const { task, deploy, run } = await begin(
      afterReserve((_, { step }) => step("A", lost)),
      { attempts: 1 },
    );
    if (startsAgain) await assert.rejects(run(task.retry({ from: "reserve" }).then(() => task.result())), /lost/);
    await deploy(afterReserve(patchedCharge));
    await run(task.retry(startsAgain ? {} : { from: "reserve" }));
    assert.equal(await run(task.result()), startsAgain ? "A" : "B");
  }
});

test("with recordStart, a task takes one branch after a crash at any write", async () => {
  for (let at = 0, isKilled = true; isKilled; at++) {
    const { define, run, world, name } = setUpHandler();
    const charged = new Set();
    const type = define(patchedCharge);
    const task = await run(type.submit(null));
    const doomed = addClient(world);
    const killed = killAtWrite(doomed, at);
    const charge = (context) => (charged.add("A"), context.progress(1).then(() => "A"));
    doomed.q.tasks.type(name).work((_, context) => context.step("A", () => charge(context), { recordStart: true }));
    isKilled = (await run(Promise.race([killed, task.result()]))) === "killed";
    type.start();
    assert.equal(charged.add(await run(task.result())).size, 1);
  }
});

test("a plain rollback of a patch postpones the task, and a second patch reverts the first", async () => {
  const { task, deploy, run, world } = await begin((_, { step, patched }) => patched("p") && step("B", lost));
  await deploy((_, { step }) => step("A", () => "A"));
  await world.advance(15_000);
  assert.match((await run(task.status())).postponed.message, /without reaching the stored step "B"/);
  await deploy((input, context) =>
    context.patched("undo") ? context.step("A", () => "A") : patchedCharge(input, context),
  );
  assert.equal(await run(task.result()), "B");
});

const plan = ({ step }) => step("plan", () => null);
const preview =
  (events, first = plan) =>
  async (_, task) => {
    await first(task, () => events.push("added"));
    task.onCancel("destroy", () => events.push("destroy"));
    await task.step("create", () => events.push("create"));
    await task.receive("m");
  };

for (const [change, first] of Object.entries({
  "adds a step": (task, added) => plan(task).then(() => task.step("audit", added)),
  "adds a wait": (task) => plan(task).then(() => task.sleep("s", 1)),
  "renames a step": ({ step }, added) => step("prepare", added),
  "adds a step with its own cleanup": ({ onCancel, step }, added) => (onCancel("undo", added), step("audit", added)),
  "drops a step and its cleanup": (task) => plan(task).then(() => task.receive("m")),
})) {
  test(`after a deploy that ${change}, a cancellation waits for a handler that can clean up`, async () => {
    const events = [];
    const { task, deploy, run, world, warnings, assertClean, name } = await begin(preview(events), { attempts: 1 });
    await deploy(preview(events, first));
    await run(task.cancel());
    await world.advance(110_000);
    assert.match(warnings().join("\n"), /^QUORATE_CLEANUP_BLOCKED.*$/);
    await deploy(preview(events, (context, added) => (context.patched("p") ? first(context, added) : plan(context))));
    await assert.rejects(run(task.result()), CANCELLED);
    assert.deepEqual(events, ["create", "destroy"]);
    await assertClean(name);
  });
}

/** Registers a cleanup, and fails before any later step is stored. */
const failsEarly =
  (events, first = plan) =>
  async (_, task) => {
    await first(task);
    task.onCancel("destroy", () => events.push("destroy"));
    throw new Error("broken");
  };

test("a cancellation waits if an added step hides a cleanup that no stored step follows", async () => {
  const events = [];
  const { task, deploy, run, world, warnings } = await begin(failsEarly(events), { attempts: 1 });
  const audited = (context) => plan(context).then(() => context.step("audit", () => events.push("audit")));
  await deploy(failsEarly(events, audited));
  await run(task.cancel());
  await world.advance(110_000);
  assert.match(warnings().join("\n"), /^QUORATE_CLEANUP_BLOCKED.*stops at the new step "audit".*$/);
  await deploy(failsEarly(events, (context) => (context.patched("p") ? audited(context) : plan(context))));
  await assert.rejects(run(task.result()), CANCELLED);
  assert.deepEqual(events, ["destroy"]);
});

test("a cancellation that waits for a removed cleanup at an unstored step ends once the removal is guarded", async () => {
  const events = [];
  const handler = (hasCleanup) => async (_, context) => {
    await plan(context);
    if (hasCleanup(context)) context.onCancel("destroy", () => events.push("destroy"));
    await context.step("create", () => events.push("create"));
  };
  const { task, deploy, run, world, warnings } = await begin(failsEarly(events), { attempts: 1 });
  await deploy(handler(() => false));
  await run(task.cancel());
  await world.advance(110_000);
  assert.match(warnings().join("\n"), /^QUORATE_CLEANUP_BLOCKED.*stops at the new step "create".*$/);
  await deploy(handler((context) => !context.patched("no cleanup")));
  await assert.rejects(run(task.result()), CANCELLED);
  assert.deepEqual(events, ["destroy"]);
});

test("a removed cleanup does not delay the cancellation of a task that waits, or runs a step", async () => {
  for (const last of [
    (context) => context.receive("m"),
    (context) => context.step("long", ({ signal }) => once(signal, "abort")),
  ]) {
    const handler = (hasCleanup) => async (_, context) => {
      await plan(context);
      if (hasCleanup) context.onCancel("destroy", assert.fail);
      await last(context);
    };
    const { task, deploy, run, world, warnings } = await begin(handler(true));
    await deploy(handler(false));
    await world.advance(1_000);
    await run(task.cancel());
    await assert.rejects(run(task.result({ timeoutMs: 4_000 })), CANCELLED);
    assert.match(warnings().join("\n"), /^QUORATE_CLEANUP_FAILED.*$/);
  }
});

test("a removed step does not delay a cleanup, and a handler can give one up", async () => {
  for (const [first, expected, outcome] of [
    [() => null, ["create", "destroy"], CANCELLED],
    [() => Promise.reject(new NonRetryableError("given up")), ["create"], /it was cancelled, but.*given up/],
  ]) {
    const events = [];
    const { task, deploy, run } = await begin(preview(events));
    await deploy(preview(events, first));
    await run(task.cancel());
    await assert.rejects(run(task.result({ timeoutMs: 4_000 })), outcome);
    assert.deepEqual(events, expected);
  }
});

test("a task stays in the old branch if its worker's client is closed", async () => {
  for (const wrap of [(handler) => handler, afterReserve]) {
    const { define, run, world, name } = setUpHandler();
    const type = define(wrap(patchedCharge));
    const task = await run(type.submit(null));
    const { q } = addClient(world);
    q.tasks.type(name).work(wrap((_, { step }) => step("A", never)));
    await world.advance(1_000);
    await run(q.close());
    type.start();
    assert.equal(await run(task.result()), "A");
  }
});
