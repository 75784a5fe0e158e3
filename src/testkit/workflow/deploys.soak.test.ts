import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { checkWorkflow } from "../index.ts";

const DAY = 86_400_000;
const cancels = { drive: (handle, sleep) => sleep(DAY).then(() => handle.cancel()) };
function check(handler, { type, ...options } = {}) {
  const version = (isNext) => (q, record) => q.tasks.define("job", (_, task) => handler(task, isNext, record), type);
  return checkWorkflow(version(false), { input: 1, deploy: version(true), ...options });
}
const finds = (name, message, handler, options = {}) =>
  void test(`finds ${name}`, () => assert.rejects(check(handler, options), { code: "WORKFLOW_DIFFERS", message }));
const passes = (name, handler, options = {}) =>
  void test(`passes ${name}`, async () => {
    const { outcome, deploys, crashes, notes } = await check(handler, options);
    assert.notEqual(outcome.state, "failed");
    assert.deepEqual([deploys.slice(1), notes], [crashes, []]);
    assert.match(deploys[0], /^during the wait/);
  });

finds(
  "a renamed step",
  /called the step "pay" .* without reaching the stored step "charge"/,
  async (task, isNext) => {
    await task.step(isNext ? "pay" : "charge", () => 1);
    await task.sleep("wait", DAY);
  },
  { type: { attempts: 1 } },
);
finds("an effect that moves to a later step", /repeated the side effect "email"/, async (task, isNext, record) => {
  await task.step("a", ({ key }) => {
    if (!isNext) record("email", key);
  });
  await task.step("b", ({ key }) => {
    if (isNext) record("email", key);
  });
});
finds("an effect that moves to an earlier step", /skipped the side effect "email"/, async (task, isNext, record) => {
  await task.step("a", () => {
    if (isNext) record("email");
  });
  await task.step("b", () => {
    if (!isNext) record("email");
  });
});
finds("a step's own append that moves", /repeated append "log"/, async (task, isNext) => {
  await task.step("a", (step) => (isNext ? undefined : step.append("log", 1)));
  await task.step("b", (step) => (isNext ? step.append("log", 1) : undefined));
});
finds("a patch without the old branch", /skipped step "email"/, async (task, isNext) => {
  if (isNext && task.patched("early")) await task.step("email", () => 1);
  await task.sleep("wait", DAY);
  if (!isNext) await task.step("email", () => 1);
});
finds("a result that the next version cannot read", /failed a task of job/, async (task, isNext) => {
  const user = await task.step("load", () => (isNext ? { name: "a" } : "a"));
  return (isNext ? user.name : user).toUpperCase();
});
finds(
  "a result in another unit",
  /its outcome was/,
  async (task, isNext) => (await task.step("price", () => (isNext ? 500 : 5))) / (isNext ? 100 : 1),
);
finds("a field that old results lack", /"b" .*to undefined/, async (task, isNext) => {
  const user = await task.step("load", () => (isNext ? { phone: 1 } : {}));
  await task.step("b", () => (isNext ? `to ${user.phone}` : "none"));
});

const twoPatches = (options) => async (task, isNext, record) => {
  const results = [];
  for (const name of ["charge", "ship"]) {
    const step = `${name} ${isNext && task.patched(name) ? "B" : "A"}`;
    results.push(await task.step(step, ({ key }) => record(name, key) ?? step, options));
  }
  await task.sleep("wait", DAY);
  return results;
};
finds(
  "both branches after a crash in an unrecorded step",
  /after step "charge A".* ran both/,
  twoPatches({ recordStart: false }),
);
passes("adjacent patches with recorded starts", twoPatches({}));
passes("a removed and an added step, with random results", async (task, isNext, record) => {
  if (!(isNext && task.patched("no legacy"))) await task.step("legacy", () => record("legacy"));
  const id = await task.step("id", () => randomUUID());
  await task.sleep("wait", DAY);
  await task.step(`ship ${id}`, () => record("ship", id));
  return [id, isNext && (await task.step("audit", () => randomUUID()))];
});
passes(
  "a patched step before a cleanup",
  async (task, isNext, record) => {
    if (isNext && task.patched("audit")) await task.step("audit", () => 1);
    task.onCancel("destroy", () => record("destroy"));
    await task.step("create", () => record("create"));
    await task.receive("never");
  },
  cancels,
);
finds("a step that is removed without a patch", /without reaching the stored step "legacy"/, async (task, isNext) => {
  if (!isNext) await task.step("legacy", () => 1);
  await task.sleep("wait", DAY);
});
passes("a removed step before unchanged outputs", async (task, isNext) => {
  if (!(isNext && task.patched("no legacy"))) await task.step("legacy", () => 1);
  await task.sleep("wait", DAY);
  await task.step("count", (step) => step.effect("count", "1"));
  await task.append("log", "counted");
});
finds(
  "a cleanup that is no longer registered",
  /skipped onCancel "destroy"|failed a task|did not end/,
  async (task, isNext) => {
    const server = await task.step("plan", () => (isNext ? { isOwned: true } : {}));
    if (!isNext || server.isOwned) task.onCancel("destroy", () => 1);
    await task.receive("never");
  },
  cancels,
);
