import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { readCheckpoints, retryFromCheckpoints } from "../../../src/work/operations.ts";
import { addClient } from "../../jobs/program.ts";

const ONCE = { attempts: 1 };
const PARENT = { type: "import", id: "p" };

/** The parent and its child have failed, each with a checkpoint. With `audits`, a step has followed the failure. */
function scenario(title, { audits = false }, run) {
  test(title, async (t) => {
    t.mock.method(process, "emitWarning", () => undefined);
    const world = new MemoryWorld();
    const { q, sleep } = addClient(world);
    const [rows, faults] = [[] as string[], { isDown: true }];
    const load = async (name, task) => {
      if (task.state === null) await task.checkpoint(rows.push(name));
    };
    const child = q.tasks.define("part", (_, task) => load("child", task).then(() => assert.ok(!faults.isDown)), ONCE);
    const handler = async (_, task) => {
      await load("parent", task);
      try {
        await task.call("part", child, null);
      } finally {
        if (audits) await task.step("audit", () => null);
      }
    };
    const parent = q.tasks.define(PARENT.type, handler, ONCE);
    const main = async () => {
      for (const type of [child, parent]) type.start().on("failed", () => undefined);
      const handle = await parent.submit(null, { id: PARENT.id });
      await assert.rejects(handle.result());
      await run({ operator: { q, call: {} }, child, handle, rows, faults, sleep });
    };
    await world.runUntil(main());
  });
}

scenario("a parent and its child continue from their checkpoints", {}, async ({ operator, handle, rows, faults }) => {
  const found = await readCheckpoints(PARENT, undefined, operator);
  assert.partialDeepStrictEqual(found, { hasOwn: true, descendants: [{ type: "part" }], isPartial: false });
  faults.isDown = false;
  assert.equal(await retryFromCheckpoints(PARENT, false, operator), true);
  await handle.result();
  assert.deepEqual(rows, ["parent", "child"]);
});

scenario("a child that fails again keeps its checkpoint", {}, async ({ operator, rows, sleep }) => {
  await retryFromCheckpoints(PARENT, false, operator).catch(({ code }) => assert.equal(code, "FAILED_PRECONDITION"));
  await sleep(60_000);
  assert.deepEqual(rows, ["parent", "child"]);
  assert.equal((await readCheckpoints(PARENT, undefined, operator)).descendants.length, 1);
});

scenario("no child runs if its parent refuses the retry", { audits: true }, async (given) => {
  const { operator, child, handle, rows, faults, sleep } = given;
  faults.isDown = false;
  await assert.rejects(retryFromCheckpoints(PARENT, false, operator), /"audit" followed the failure/);
  await sleep(1_000);
  assert.equal(await child.count({ state: "failed" }), 1);
  await retryFromCheckpoints(PARENT, true, operator);
  await handle.result();
  assert.deepEqual(rows, ["parent", "child"]);
});
