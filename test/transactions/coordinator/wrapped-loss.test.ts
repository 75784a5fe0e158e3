/** Nothing repeats a transaction that has lost a branch, also if the handler wraps its error. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NonRetryableError } from "../../../src/core.ts";
import { branchLost } from "../../../src/transactions/errors.ts";
import { TransactionWorld } from "./world.ts";

const wrap = (cause) => new Error("the payment failed", { cause: new Error("the transfer failed", { cause }) });

function cyclic() {
  const error = new Error("a cycle");
  return Object.assign(error, { cause: error });
}

const asTask = (handler) => async (q, pay) => {
  const type = q.tasks.define("pay", (_, task) => handler(task, pay), { attempts: 3 });
  type.start();
  await type.submit(null);
};
const PLACES = {
  "a task": asTask((_, pay) => pay()),
  "a step": asTask((task, pay) => task.step("pay", pay)),
  "a queue's handler": async (q, pay) => {
    q.queue("pay").process(pay);
    await q.queue("pay").send("1");
  },
};

for (const [place, run] of Object.entries(PLACES)) {
  test(`${place} is not retried if BRANCH_LOST is among its error's causes, but is for other causes`, async (t) => {
    t.mock.method(process, "emitWarning", () => undefined);
    for (const [cause, isRetried] of [
      [branchLost("t1", ["orders: it was rolled back"]), false],
      [new NonRetryableError("of another call"), true],
      [cyclic(), true],
    ]) {
      const world = new TransactionWorld();
      const pay = t.mock.fn(() => Promise.reject(wrap(cause)));
      await world.runUntil(run(world.startProcess().q, pay));
      await world.advance(20_000);
      assert.equal(Math.min(pay.mock.callCount(), 2), isRetried ? 2 : 1, String(cause));
    }
  });
}
