import assert from "node:assert/strict";
import { test } from "node:test";
import { checkWorkflow } from "../index.ts";

function check(body, child = (_q) => undefined) {
  const define = (q) => {
    const mail = q.tasks.define("mail", () => child(q));
    return q.tasks.define("order", async (_, task) => {
      await body({ q, mail, task });
      await task.sleep("pause", 10);
    });
  };
  return checkWorkflow(define, { input: null });
}

for (const [call, body] of Object.entries({
  'submit() of "mail"': ({ mail }) => mail.submit(null),
  'run() of "mail"': ({ mail }) => mail.run(null),
  'submitAll() of "other"': ({ q }) => q.tasks.type("other").submitAll([{ input: 1, id: "a" }, { input: 2 }]),
})) {
  test(`${call} outside a step is rejected`, async () => {
    await assert.rejects(check(body), ({ code, message }) => {
      assert.equal(code, "WORKFLOW_DIFFERS");
      assert.ok(message.includes(`calls ${call} outside a step`) && message.includes("task.spawn()"), message);
      return true;
    });
  });
}

test("a submission with an ID or a unique key, in a step, or in a child without steps passes", async () => {
  const body = async ({ q, mail, task }) => {
    const other = q.tasks.type("other");
    await other.submit(null, { id: "a" });
    await other.submit(null, { unique: { key: "k", until: "finished" } });
    await task.step("submit", () => other.submit(null).then(() => null));
    await task.call("mail", mail, null);
  };
  const { outcome } = await check(body, (q) =>
    q.tasks
      .type("other")
      .submit(null)
      .then(() => null),
  );
  assert.equal(outcome.state, "done");
});
