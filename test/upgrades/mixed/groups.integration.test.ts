/** Workers of the latest release take turns with current ones at the parent of a group, as in an upgrade and a rollback. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { forRelease, groupProgramOf } from "../../workflows/generated/groups/program.ts";
import { runGroupSeeds } from "../../workflows/generated/groups/run.ts";
import { clientOf, counts, importRows, itemsOf, setUp } from "../../workflows/groups/fixture.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

async function besideRelease(parent = importRows) {
  const { Quorate } = await importLatest("./core");
  const tools = setUp(parent);
  const connectOld = () => {
    const client = clientOf(tools.world);
    const q = new Quorate(client.store, { sessionTtlMs: 4_000 });
    return { ...client, q, imports: q.tasks.type("import"), row: q.tasks.type("row") };
  };
  return { ...tools, connectOld };
}

describe("groups beside the latest release", { skip: missingHistory(LATEST) }, () => {
  test("generated imports continue through upgrades and rollbacks", async () => {
    const { Quorate } = await importLatest("./core");
    assert.ok((await runGroupSeeds(40, (seed) => forRelease(groupProgramOf(seed)), Quorate)).has("retried members"));
  });

  test("an older worker continues after a report without counts", async () => {
    const { run, world, connectOld, startParent, startRows, submit, imports } = await besideRelease();
    const first = startParent();
    const task = await submit();
    await run(first.worker.drain());
    await run(imports.pause());
    startRows();
    await world.advance(1_000);
    const second = startParent();
    await world.advance(1_000);
    await run(second.worker.drain());
    startParent(connectOld());
    await run(imports.resume());
    assert.deepEqual(await run(task.result()), counts({ done: 10 }));
  });

  test("an older parent reads the results that a current worker holds for it", async () => {
    const parent = async (_, task, rows) => {
      await importRows({ size: 2 }, task, rows);
      return await task.step("read", async () => (await Array.fromAsync(rows.results())).map(({ result }) => result));
    };
    const { run, connectOld, startParent, submit, row } = await besideRelease(parent);
    const results = [1, "x".repeat(2_000)];
    row.work((input) => results[input]);
    const old = startParent(connectOld());
    const task = await submit();
    assert.deepEqual(await run(task.result()), results);
    const [{ id }] = await run(Array.fromAsync(task.group("rows").list()));
    const statusIn = (type) => run(type.handle(id).status({ details: true }));
    for (const type of [old.row, row]) assert.doesNotMatch(JSON.stringify(await statusIn(type)), /isHeld/);
  });

  test("an older worker of the members applies both kinds of stop", async () => {
    const parent = async (cancels, _, rows) => {
      await rows.add("page", () => itemsOf(0, 3, { delayMs: 60_000 }));
      if (cancels) await rows.cancel();
      await rows.settled();
    };
    const { run, world, connectOld, startParent, startRows, submit, countsOf } = await besideRelease(parent);
    startParent();
    const tasks = [await submit(true), await submit(false)];
    await run(tasks[1].cancel());
    startRows({ client: connectOld() });
    await world.advance(5_000);
    for (const task of tasks) assert.deepEqual(await countsOf(task), counts({ cancelled: 3 }));
  });
});
