/** Workers and clients of 0.11, which know no groups, have changed the members of one. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { counts, importRows, setUp } from "../../workflows/groups/fixture.ts";
import { checkOut, importEntryPoint, missingHistory, V0_11 } from "../releases.ts";

const [RELEASE] = V0_11;

async function besideRelease(parent = importRows) {
  const { Quorate } = await importEntryPoint(checkOut(RELEASE, ["src", "package.json"]), "./core");
  const tools = setUp(parent);
  const old = new Quorate(tools.world.client().store);
  return { ...tools, oldRow: old.tasks.type("row"), oldImports: old.tasks.type("import") };
}

describe("a group that processes of 0.11 have changed", { skip: missingHistory(RELEASE) }, () => {
  test("members that an older client or worker has ended are counted", async () => {
    const { run, oldRow, startParent, submit } = await besideRelease();
    startParent();
    const task = await submit({ size: 200 });
    assert.equal(await run(oldRow.cancelAll({ limit: 70 })), 70);
    assert.equal(await run(oldRow.purge({ state: "waiting", limit: 30 })), 30);
    oldRow.work(() => undefined);
    assert.deepEqual(await run(task.result()), counts({ done: 100, cancelled: 100 }));
  });

  test("a member that an older client has retried is counted by its last outcome", async () => {
    const { run, world, oldRow, startParent, startRows, submit, broken, countsOf } = await besideRelease();
    broken.add(1).add(2);
    startParent();
    startRows();
    const task = await submit();
    broken.delete(1);
    assert.equal(await run(oldRow.retryFailed()), 2);
    await world.advance(1_000);
    assert.deepEqual(await countsOf(task), counts({ done: 9, failed: 1 }));
  });

  test("an older client that cancels the parent cancels the members", async () => {
    const { run, world, oldImports, startParent, submit, row, countsOf } = await besideRelease();
    startParent();
    const task = await submit({ size: 100 });
    await run(oldImports.handle(task.id).cancel());
    assert.equal(await run(row.count({ state: "cancelled" })), 100);
    await world.advance(61_000);
    assert.deepEqual(await countsOf(task), counts({ cancelled: 100 }));
  });

  test("an add that an older client has rewound submits nothing again", async () => {
    const { run, oldImports, startParent, startRows, submit, started } = await besideRelease();
    startParent();
    const task = await submit();
    await run(oldImports.handle(task.id).rewind({ from: "add: page 0", messages: "keep" }));
    startRows();
    assert.deepEqual([await run(task.result()), started.length], [counts({ done: 10 }), 10]);
  });
});
