import assert from "node:assert/strict";
import { test } from "node:test";
import { checkWorkflow } from "./check-workflow.ts";

const check = (handler) => checkWorkflow((q) => q.tasks.define("job", handler), { input: null });

test("finds a write beside a step whose fake ends at once", async () => {
  const handler = (_, task) =>
    Promise.all(["a", "b"].map((name) => task.step(name, () => 1).then(() => task.effect(name, "1"))));
  await assert.rejects(check(handler), { code: "WORKFLOW_DIFFERS", message: /task\.effect\("a"\).*step "b"/ });
});

test("accepts a write between steps, and notes that a plain retry would be refused", async () => {
  const { notes } = await check(async (_, task) => {
    try {
      await task.step("ship", () => Promise.reject(new Error("broken")), { attempts: 1 });
    } finally {
      await task.publish("stage", "ended");
    }
  });
  assert.match(notes.join("\n"), /plain retry\(\) would be refused.*keepSteps/);
});

test("tells a cleanup that is a step's function from one that only has its name", async () => {
  for (const [isSame, expected] of [
    [true, false],
    [false, true],
  ]) {
    let hasCleanedUp = false;
    const handler = async (_, task) => {
      const refund = ({ key }) => void (hasCleanedUp ||= key.includes("onCancel"));
      task.onCancel("refund", isSame ? refund : (step) => refund(step));
      const ship = task.step("ship", () => Promise.reject(new Error("broken")), { attempts: 1 });
      await ship.catch(() => task.step("refund", refund));
      await task.receive("never");
    };
    const drive = (handle, sleep) => sleep(86_400_000).then(() => handle.cancel());
    const { outcome } = await checkWorkflow((q) => q.tasks.define("job", handler), { input: null, drive });
    assert.deepEqual([outcome.state, hasCleanedUp], ["cancelled", expected]);
  }
});
