/** What a postponement does to a task, whatever its cause. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NonRetryableError, snooze } from "../../src/core.ts";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { createMonitor } from "../../src/integrations/monitoring/index.ts";
import { changedPath } from "../../src/work/tasks/format/errors.ts";
import { StepRunner } from "../../src/work/tasks/run/steps/step-runner.ts";
import { attemptOf } from "../../src/work/tasks/worker/attempt/handler-context.ts";
import { addClient } from "../jobs/program.ts";
import { never, setUpHandler } from "./handler-fixture.ts";

const POSTPONED = { code: "CHANGED_PATH", message: "a SECRET step is missing" };
const postpone = (task, message = POSTPONED.message) => attemptOf(task).postpone(changedPath(message), 10_000);
const withKey = (id) => ({ codec: encrypted({ keys: [{ id, secret: Buffer.alloc(32, id) }] }) });
const dump = ({ q, run }) => run(Array.fromAsync(q.kv.range({ prefix: "task/" }), ({ value }) => value)).then(String);

const ENDINGS = {
  returns: () => "wrong",
  continues: (task) => task.continueWith("wrong"),
  snoozes: () => snooze(86_400_000),
  rejects: () => Promise.reject(new NonRetryableError("wrong")),
  "throws synchronously": () => assert.fail("wrong"),
};

for (const [ending, end] of Object.entries(ENDINGS)) {
  test(`the step runner can postpone a handler that calls no step and ${ending}`, async (t) => {
    const { world, run, start, q } = setUpHandler();
    let handler = (context) => context.receive("go");
    const { task } = await start((_, context) => handler(context), { attempts: 1 });
    await world.advance(1_000);
    const original = handler;
    handler = (context) => (context.effect("effect", "wrong"), end(context));
    for (const method of ["onReturn", "onThrow"]) {
      t.mock.method(StepRunner.prototype, method, async function () {
        postpone(await Promise.resolve(this.host));
      });
    }
    await run(task.send("go", "right"));
    await world.advance(25_000);
    const { stage, postponed, errors } = await run(task.status({ details: true }));
    assert.deepEqual([stage, postponed, errors], ["delayed", POSTPONED, []]);
    t.mock.restoreAll();
    handler = original;
    assert.equal(await run(task.result()), "right");
    assert.equal(await run(q.kv.get("effect")), null);
  });
}

test("the cause is shown and counted until a run gets past it, and messages and the last failure are kept", async () => {
  const client = setUpHandler();
  const { world, run, start, q, name, pause } = client;
  let isFixed = false;
  const { task, type } = await start(async (_, context) => {
    await context.step("first", () => 1);
    if (context.attempt === 1) throw new Error("flaky");
    if (!isFixed) postpone(context);
    await context.step("slow", () => pause(5_000));
    return [await context.receive("m"), await context.receive("m"), context.attempt];
  });
  await world.advance(5_000);
  for (const value of ["a", "b"]) await run(task.send("m", value));
  await world.advance(20_000);
  for (const { postponed, reason } of [await run(task.status()), (await run(Array.fromAsync(type.list())))[0]])
    assert.deepEqual([postponed, reason], [POSTPONED, "Error: flaky"]);
  const series = `quorate_task_postponements_total{quorate_task_type="${name}",quorate_task_reason="CHANGED_PATH"} 3\n`;
  assert.ok((await run(createMonitor(q).metrics())).includes(series));
  isFixed = true;
  await run(task.reschedule({ delayMs: 0 }));
  await world.advance(1_000);
  assert.doesNotMatch(await dump(client), /SECRET/);
  assert.deepEqual(await run(task.result()), ["a", "b", 2]);
});

test("the message is encrypted and truncated", async () => {
  const client = setUpHandler();
  const { world, run, start, name } = client;
  const { task } = await start((_, context) => postpone(context, "SECRET".repeat(1_000)), withKey("a"));
  await world.advance(1_000);
  assert.doesNotMatch(await dump(client), /SECRET/);
  assert.match((await run(task.status())).postponed.message, /^SECRET.{1017}…$/);
  const { postponed } = await run(addClient(world).q.tasks.type(name).handle(task.id).status());
  assert.deepEqual(postponed, { ...POSTPONED, message: '[encrypted with the key "a"]' });
});

for (const holdWhileWaiting of [false, true]) {
  test(`with holdWhileWaiting: ${holdWhileWaiting}, the next task of its key ${holdWhileWaiting ? "waits" : "runs"}`, async () => {
    const { world, run, define } = setUpHandler();
    const type = define((isFirst, task) => (isFirst ? postpone(task) : never()), {
      perKey: { concurrency: 1, holdWhileWaiting },
    });
    const tasks = await run(type.submitAll([true, false].map((input) => ({ input, key: "k" }))));
    const stages = async () => (await run(Promise.all(tasks.map((task) => task.status())))).map(({ stage }) => stage);
    type.start({ concurrency: 2 });
    await world.advance(25_000);
    assert.deepEqual(await stages(), holdWhileWaiting ? ["delayed", "blockedByKey"] : ["blockedByKey", "running"]);
    assert.deepEqual((await run(tasks[0].status())).postponed, POSTPONED);
    await run(tasks[0].cancel());
    await world.advance(1_000);
    assert.deepEqual(await stages(), ["cancelled", "running"]);
  });
}

test("a replay without a delay is not counted", async () => {
  const { resultOf, run, q, name } = setUpHandler();
  let runs = 0;
  await resultOf((_, task) => ++runs > 1 || attemptOf(task).postpone(changedPath(""), 0), { attempts: 1 });
  assert.doesNotMatch(await run(createMonitor(q).metrics()), new RegExp(`postponements.*"${name}"`));
});

test("it fails at its deadline", async () => {
  const { world, run, start } = setUpHandler();
  const { task, worker } = await start((_, context) => postpone(context), { deadlineMs: 12_000 });
  worker.on("failed", () => undefined);
  await world.advance(13_000);
  assert.match((await run(task.status())).reason, /deadlineMs/);
});

for (const code of ["CHANGED_PATH", "ENCRYPTION_KEY_MISSING"]) {
  test(`a cleanup that is postponed with ${code} pauses between its checks, and runs later`, async () => {
    const { world, run, start, name, q } = setUpHandler();
    let cleanups = 0;
    const handler = (_, context) => {
      context.onCancel("undo", () => ++cleanups);
      return context.receive("never");
    };
    const { task, type, worker } = await start(handler, withKey("a"));
    await world.advance(1_000);
    await run(worker.drain());
    const other = addClient(world).q.tasks.type(name, withKey(code === "CHANGED_PATH" ? "a" : "b"));
    const unable = other.work((input, context) => (postpone(context), handler(input, context)));
    await run(task.cancel());
    await world.advance(23_000);
    assert.deepEqual([(await run(task.status())).postponed.code, cleanups], [code, 0]);
    assert.match(await run(createMonitor(q).metrics()), new RegExp(`"${name}",quorate_task_reason="${code}"} [35]\n`));
    await run(unable.drain());
    type.start();
    await assert.rejects(run(task.result()), { code: "TASK_CANCELLED" });
    assert.equal(cleanups, 1);
  });
}
