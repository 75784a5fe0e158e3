import assert from "node:assert/strict";
import { test } from "node:test";
import { checkWorkflow } from "../index.ts";

const job = (charge, options) => (q) => q.tasks.define("pay", (_, task) => task.step("charge", charge, options));
const check = (define, options = {}) => checkWorkflow(define, { input: 1, ...options });
const fail = (message = "HTTP 503") => Promise.reject(new Error(message));

for (const attempts of [2, 3]) {
  test(`passes a step that fails until attempt ${attempts}, also across a deploy`, async () => {
    const define = job(({ attempt }) => (attempt < attempts ? fail() : `attempt ${attempt}`), { attempts });
    const { outcome, crashes } = await check(define, { deploy: define });
    assert.equal(outcome.result, `attempt ${attempts}`);
    assert.ok(crashes.includes('after step "charge" of pay(1) threw, before that was stored'));
  });
}

test("passes a fake that fails every other call", async () => {
  let calls = 0;
  const define = job(() => ++calls % 2 === 0 || fail(), { attempts: 2 });
  assert.equal((await check(define, { beforeRun: () => (calls = 0) })).outcome.result, true);
});

for (const [ending, insertsIn] of [
  ["threw", 1],
  ["ran", 2],
]) {
  test(`finds a step that fails once, and cannot be repeated after it ${ending}`, async () => {
    let rows = 0;
    const define = job(
      ({ attempt }) => {
        if (attempt === insertsIn) rows++;
        return rows > 1 ? fail("duplicate row") : attempt > 1 || fail();
      },
      { attempts: 2 },
    );
    await assert.rejects(check(define, { beforeRun: () => (rows = 0) }), {
      code: "WORKFLOW_DIFFERS",
      message: new RegExp(`${ending}, before that was stored: .*duplicate row`),
    });
  });
}
