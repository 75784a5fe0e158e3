/** State that only 0.12 and later releases write: a step that stands for a cleanup, and a cleanup that has a step's key. */
import assert from "node:assert/strict";
import { notAgain, type Scenario, untilSuspended, WAIT } from "./scenario.ts";

function order(q, name, ship, refund) {
  return q.tasks.define(name, async (id, task) => {
    const undo = ({ key }) => refund(id, key);
    task.onCancel("refund", undo);
    await task.step("ship", ship).catch(() => task.step("refund", undo).catch(() => undefined));
    await task.receive("never");
  });
}

export const sharedRefunds: Scenario = {
  async write({ api, q, name }) {
    const broken = () => Promise.reject(new api.NonRetryableError("no bank"));
    let saved = "";
    const type = order(q, name, broken, (id, key) => (id === "owed" ? ((saved ||= key), broken()) : undefined));
    await using worker = type.start();
    worker.on("failed", () => undefined);
    for (const id of ["refunded", "owed"]) await untilSuspended(await type.submit(id, { id }));
    await type.handle("owed").cancel();
    await assert.rejects(type.handle("owed").result(WAIT), { code: "TASK_FAILED" });
    return saved;
  },
  async resume({ q, name, saved }) {
    const keys: string[] = [];
    const type = order(q, name, notAgain, (_, key) => void keys.push(key));
    await using _worker = type.start();
    assert.deepEqual([await type.handle("refunded").cancel(), await type.handle("owed").retry()], [true, true]);
    for (const id of ["refunded", "owed"])
      await assert.rejects(type.handle(id).result(WAIT), { code: "TASK_CANCELLED" });
    assert.deepEqual(keys, [saved]);
  },
};
