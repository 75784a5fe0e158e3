/** A client and a worker of 0.4 beside a task that the working tree has postponed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { changedPath } from "../../src/client/work/tasks/state/errors.ts";
import { attemptOf } from "../../src/client/work/tasks/worker/handler-context.ts";
import { setUpHandler } from "../work/steps/handler-fixture.ts";
import { checkOut, importEntryPoint, missingHistory, V0_4 } from "./releases.ts";

test("0.4 shows why a task is postponed, and finishes it", { skip: missingHistory(V0_4[0]) }, async () => {
  const released = await importEntryPoint(checkOut(V0_4[0], ["src", "package.json"]), "./core");
  const { world, run, start, name } = setUpHandler();
  const { task, worker } = await start(async (_, context) => {
    await context.step("a", () => "stored");
    attemptOf(context).postpone(changedPath("a step is missing"), 10_000);
  });
  await world.advance(1_000);
  await run(worker.drain());
  const old = new released.Quorate(world.client().store).tasks.type(name, { attempts: 1 });
  const { stage, reason } = await run(old.handle(task.id).status());
  assert.deepEqual([stage, reason], ["delayed", "a step is missing"]);
  old.work(async (_, context) => [await context.step("a", () => "repeated"), await context.receive("go")]);
  await world.advance(15_000);
  const status = await run(task.status());
  assert.deepEqual([status.stage, status.postponed, status.reason], ["suspended", undefined, undefined]);
  await run(task.send("go", 1));
  assert.deepEqual(await run(task.result()), ["stored", 1]);
});
