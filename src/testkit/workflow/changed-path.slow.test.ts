import assert from "node:assert/strict";
import { test } from "node:test";
import { checkWorkflow } from "../index.ts";

test("a task that waits on a changed path fails the check with its reason", async () => {
  let runs = 0;
  const handler = (_, task) => task.step(`run ${++runs}`, () => 1).then(() => task.sleep("wait", 5_000));
  const define = (q) => q.tasks.define("job", handler);
  await assert.rejects(checkWorkflow(define, { input: null }), {
    code: "WORKFLOW_DIFFERS",
    message: /without reaching the stored step "run 1"/,
  });
});
