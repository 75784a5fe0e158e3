/** A client and a worker of 0.4 and of the latest release beside a task that the working tree has postponed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { changedPath } from "../../src/client/work/tasks/state/errors.ts";
import { attemptOf } from "../../src/client/work/tasks/worker/handler-context.ts";
import { setUpHandler } from "../work/steps/handler-fixture.ts";
import { checkOut, importEntryPoint, LATEST, missingHistory, V0_4 } from "./releases.ts";

for (const release of [...V0_4, LATEST]) {
  test(`${release} shows why a task is postponed, and finishes it`, { skip: missingHistory(release) }, async () => {
    const released = await importEntryPoint(checkOut(release, ["src", "package.json"]), "./core");
    const { world, run, start, name } = setUpHandler();
    const { task, worker } = await start(async (_, context) => {
      await context.step("a", () => "stored");
      attemptOf(context).postpone(changedPath("a step is missing"), 10_000);
    });
    await world.advance(1_000);
    await run(worker.drain());
    const old = new released.Quorate(world.client().store).tasks.type(name, { attempts: 1 });
    const { stage, reason, postponed } = await run(old.handle(task.id).status());
    assert.deepEqual([stage, V0_4.includes(release) ? reason : postponed.message], ["delayed", "a step is missing"]);
    old.work(async (_, context) => [await context.step("a", () => "repeated"), await context.receive("go")]);
    await world.advance(15_000);
    const status = await run(task.status());
    assert.deepEqual([status.stage, status.postponed, status.reason], ["suspended", undefined, undefined]);
    await run(task.send("go", 1));
    assert.deepEqual(await run(task.result()), ["stored", 1]);
  });
}
