/** State that only 0.12 and later releases write: a parent that waits for a group with members in every state. */
import assert from "node:assert/strict";
import { eventually } from "../../support/eventually.ts";
import { DECADES_MS, type Scenario, WAIT } from "./scenario.ts";

function types(q, name, isFixed) {
  const options = { attempts: 1, keepMs: DECADES_MS };
  const row = q.tasks.define(`${name}-row`, (input) => assert.ok(isFixed || input !== "failed"), options);
  const handler = async (_, task) => {
    const rows = task.group("rows", row);
    await rows.add("page", () => [{ input: "done" }, { input: "failed" }, { input: "waiting", delayMs: 3_600_000 }]);
    return await rows.settled();
  };
  return { row, type: q.tasks.define(name, handler, options) };
}

export const groups: Scenario = {
  async write({ q, name }) {
    const { row, type } = types(q, name, false);
    const parent = await type.submit(null, { id: "parent" });
    await using _worker = type.start();
    await using _rows = row.start().on("failed", () => undefined);
    const check = async () => {
      assert.equal((await parent.status()).stage, "suspended");
      assert.equal((await parent.group("rows").counts()).unfinished, 1);
    };
    await eventually("the parent waits for one member", check, { withinMs: 10_000 });
  },
  async resume({ q, name }) {
    const { row, type } = types(q, name, true);
    const group = type.handle("parent").group("rows");
    assert.deepEqual(await group.counts(), { total: 3, unfinished: 1, done: 1, failed: 1, cancelled: 0 });
    for await (const { id } of group.list({ state: "waiting" })) await row.handle(id).reschedule({ delayMs: 0 });
    assert.equal(await group.retryFailed(), 1);
    await using _worker = type.start();
    await using _rows = row.start();
    assert.equal((await type.handle("parent").result(WAIT)).done, 3);
  },
};
