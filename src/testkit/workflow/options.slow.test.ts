import assert from "node:assert/strict";
import { test } from "node:test";
import { checkWorkflow } from "../index.ts";

const RealDate = Date;
const job = (handler) => (q) => q.tasks.define("job", (_, task) => handler(task));

test("leaves Date alone with virtualDate: false", async () => {
  assert.deepEqual(
    await checkWorkflow(
      job(() => Date === RealDate),
      { input: 1, virtualDate: false },
    ),
    {
      outcome: { state: "done", result: true },
      steps: ["task job(1)"],
      crashes: ["before job(1) ends"],
      repeated: [],
      notes: [],
    },
  );
});

test("finds a step that a deploy renames", async () => {
  const [old, deploy] = ["charge", "pay"].map((name) => job((task) => task.step(name, () => 1)));
  await assert.rejects(checkWorkflow(old, { input: 1, deploy }), {
    code: "WORKFLOW_DIFFERS",
    message: /called the step "pay" .* without reaching the stored step "charge"/,
  });
});
