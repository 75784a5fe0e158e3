/** A client and a worker of the latest release beside a task that the working tree has postponed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { changedPath } from "../../../src/work/tasks/format/errors.ts";
import { attemptOf } from "../../../src/work/tasks/worker/attempt/handler-context.ts";
import { setUpHandler } from "../../workflows/handler-fixture.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

test(`${LATEST} shows why a task is postponed, and finishes it`, { skip: missingHistory(LATEST) }, async () => {
  const released = await importLatest("./core");
  const { world, run, start, name } = setUpHandler();
  const { task, worker } = await start(async (_, context) => {
    await context.step("a", () => "stored");
    attemptOf(context).postpone(changedPath("a step is missing"), 10_000);
  });
  await world.advance(1_000);
  await run(worker.drain());
  const old = new released.Quorate(world.client().store).tasks.type(name, { attempts: 1 });
  const { stage, postponed } = await run(old.handle(task.id).status());
  assert.deepEqual([stage, postponed.message], ["delayed", "a step is missing"]);
  old.work(async (_, context) => [await context.step("a", () => "repeated"), await context.receive("go")]);
  await world.advance(15_000);
  const status = await run(task.status());
  assert.deepEqual([status.stage, status.postponed, status.reason], ["suspended", undefined, undefined]);
  await run(task.send("go", 1));
  assert.deepEqual(await run(task.result()), ["stored", 1]);
});
