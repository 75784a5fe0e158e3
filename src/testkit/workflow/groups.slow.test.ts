/** `checkWorkflow` with handlers that have groups. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NonRetryableError } from "../../work/handlers/non-retryable.ts";
import { checkWorkflow } from "../index.ts";

const items = (...inputs) => inputs.map((input) => ({ input }));

const workflow = (body) => (q, record) => {
  const row = q.tasks.define("row", (input) => {
    if (input === "bad") throw new NonRetryableError("it is bad");
  });
  return q.tasks.define("import", (_, task) => body(task.group("rows", row), task, record));
};

test("the function of an add is a step's, with crashes around it and before settled", async () => {
  const define = workflow(async ({ add, settled }, _, record) => {
    await add("page", ({ key }) => {
      record("read", key);
      return items("good", "bad");
    });
    return await settled();
  });
  const { outcome, crashes, repeated, notes } = await checkWorkflow(define, { input: null });
  assert.deepEqual(outcome.result, { total: 2, unfinished: 0, done: 1, failed: 1, cancelled: 0 });
  assert.deepEqual(
    crashes.filter((point) => point.includes("group.")),
    [
      'before group.add "page" of import(null)',
      'after group.add "page" of import(null) ran, before that was stored',
      'before group.settled "rows" of import(null)',
    ],
  );
  assert.deepEqual(
    repeated.map(({ name, kind }) => `${kind} ${name}`),
    ["inside read", "step page"],
  );
  assert.deepEqual(notes, []);
});
