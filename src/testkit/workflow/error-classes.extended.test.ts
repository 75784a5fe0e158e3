import assert from "node:assert/strict";
import { test } from "node:test";
import { checkWorkflow } from "../index.ts";

test("a class with a stable name may be created in each call of define", async () => {
  const define = (q) => {
    class Declined extends Error {}
    const charge = () => Promise.reject(new Declined());
    const handler = (_, task) =>
      task.step("charge", charge, { attempts: 1 }).catch((error) => error instanceof Declined);
    return q.tasks.define("pay", handler, { errors: { Declined } });
  };
  const { outcome } = await checkWorkflow(define, { input: null });
  assert.deepEqual(outcome, { state: "done", result: true });
});

class Declined extends Error {}
const testing = (type, act) => (q) =>
  q.tasks.define("pay", async (_, task) => {
    const error = await task.step("charge", () => Promise.reject(new Declined()), { attempts: 1 }).catch((e) => e);
    return await act(error instanceof type, task);
  });

for (const [use, act] of Object.entries({
  "its result": (isMatch) => isMatch,
  "a step": (isMatch, task) => task.step(`is ${isMatch}`, () => null),
})) {
  test(`a missing class that decides ${use} is found, and instanceof Error needs none`, async () => {
    const message = /list your error classes/;
    await assert.rejects(checkWorkflow(testing(Declined, act), { input: null }), { code: "WORKFLOW_DIFFERS", message });
    assert.equal((await checkWorkflow(testing(Error, act), { input: null })).outcome.state, "done");
  });
}
