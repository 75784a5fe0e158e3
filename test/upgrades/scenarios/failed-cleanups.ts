/** State that only 0.11 and later releases write: cancelled tasks whose cleanup has failed, and their index. */
import assert from "node:assert/strict";
import { notAgain, type Scenario, untilSuspended, WAIT } from "./scenario.ts";

/** The large input is stored apart from the task's history. */
export const INPUTS = { small: "x", large: "x".repeat(10_000) };

function order(q, name, charge, refund) {
  return q.tasks.define(name, async (input, task) => {
    task.onCancel("refund", () => refund(input));
    await task.step("charge", charge);
    await task.receive("never");
  });
}

const indexed = (q, name) => q.kv.count({ prefix: `task/${name}//n/cleanup/` });

export const failedCleanups: Scenario = {
  async write({ api, q, name }) {
    const broken = () => Promise.reject(new api.NonRetryableError("no bank"));
    const type = order(q, name, () => "paid", broken);
    await using worker = type.start();
    worker.on("failed", () => undefined);
    for (const [id, input] of Object.entries(INPUTS)) {
      const task = await type.submit(input, { id });
      await untilSuspended(task);
      await task.cancel();
      await assert.rejects(task.result(WAIT), { code: "TASK_FAILED" });
    }
  },
  async resume({ q, name }) {
    const refunds: string[] = [];
    const type = order(q, name, notAgain, (input) => void refunds.push(input));
    assert.equal(await indexed(q, name), 2);
    await using _worker = type.start();
    for (const id of Object.keys(INPUTS)) {
      const task = type.handle(id);
      await assert.rejects(task.result(WAIT), { code: "TASK_FAILED", message: /it was cancelled, but.*no bank/s });
      assert.equal(await task.retry(), true);
      await assert.rejects(task.result(WAIT), { code: "TASK_CANCELLED" });
    }
    assert.deepEqual([refunds, await indexed(q, name)], [Object.values(INPUTS), 0]);
  },
};
