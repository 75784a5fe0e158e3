/** `checkWorkflow` with handlers that have groups. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NonRetryableError } from "../../work/handlers/non-retryable.ts";
import { checkWorkflow } from "../index.ts";

const DAY = 86_400_000;
const items = (...inputs) => inputs.map((input) => ({ input }));

const workflow = (body) => (q, record) => {
  const row = q.tasks.define("row", (input) => {
    if (input === "bad") throw new NonRetryableError("it is bad");
  });
  return q.tasks.define("import", (_, task) => body(task.group("rows", row), task, record, q));
};

test("a variable that the function of an add sets is reported as lost", async () => {
  const define = workflow(async (rows) => {
    let cursor = "start";
    await rows.add("page", () => {
      cursor = "end";
      return items("good");
    });
    await rows.settled();
    return cursor;
  });
  await assert.rejects(checkWorkflow(define, { input: null }), { code: "WORKFLOW_DIFFERS", message: /"?end"?/ });
});

test("a lock around two adds, and a write on the task during one, are reported", async () => {
  const locked = workflow((rows, _task, _record, q) =>
    q.lock("file").run(() => rows.add("a", () => []).then(() => rows.add("b", () => []))),
  );
  await assert.rejects(checkWorkflow(locked, { input: null }), { message: /held around the steps "a" and "b"/ });
  const writing = workflow((rows, task) => Promise.all([rows.add("a", () => []), task.publish("phase", "reading")]));
  await assert.rejects(checkWorkflow(writing, { input: null }), { message: /a worker can refuse one of its calls/ });
});

test("a parent is cancelled while its member is delayed", async () => {
  const define = workflow(async (rows) => {
    await rows.add("page", () => [{ input: "good", delayMs: 30 * DAY }]);
    return await rows.settled();
  });
  const drive = (handle, sleep) => sleep(DAY).then(() => handle.cancel());
  const { outcome, steps } = await checkWorkflow(define, { input: null, drive });
  assert.deepEqual(outcome, { state: "cancelled" });
  assert.ok(!steps.some((step) => step.includes("row(")), steps.join());
});
