/** `q.tasks.erase`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { AllTypes } from "../../../src/work/tasks/all-types.ts";
import { HOUR, labelled } from "./labels-support.ts";

const ann = { customer: "ann" };
const bob = { customer: "bob" };

function withAccounts() {
  const setup = labelled();
  const cleaned = [];
  const handler = async (_, task) => {
    const { id } = task;
    if (id !== "bare") task.onCancel("close", () => void cleaned.push(id));
    if (id === "sleeps") await task.sleep("trial", HOUR);
    try {
      await task.step("mail", () => Promise.reject(new Error("HTTP 503")));
    } finally {
      if (id === "audited") await task.step("audit", () => null);
    }
  };
  const account = setup.start("account", handler, { attempts: 1 });
  const submit = async (ids, labels = ann) => {
    for (const id of ids) await setup.run(account.submit(null, { id, labels }));
    await setup.world.advance(5_000);
  };
  return { ...setup, account, cleaned, submit };
}

test("runs the cleanups of unfinished and failed workflows, and deletes only the labelled tasks of all types", async () => {
  const { run, q, found, cleaned, submit } = withAccounts();
  await submit(["bare", "failed", "sleeps"]);
  await submit(["other"], bob);
  await run(q.tasks.type("invoice").submit(null, { labels: ann }));
  assert.equal(await run(q.tasks.erase({ labels: ann })), 4);
  assert.deepEqual(
    [cleaned.sort((a, b) => a.localeCompare(b)), await found(ann), await found(bob)],
    [["failed", "sleeps"], [], ["account other"]],
  );
  assert.equal(await run(q.tasks.erase({ labels: ann })), 0);
});

test("deletes nothing while a failed workflow refuses its cleanup, and names the call that resolves it", async () => {
  const { run, q, account, found, submit } = withAccounts();
  await submit(["audited", "bare"]);
  await assert.rejects(run(q.tasks.erase({ labels: ann })), {
    code: "FAILED_PRECONDITION",
    message: /nothing was deleted.*task "audited" of the type "account".*cancel\(\{ keepSteps: true \}\)/,
  });
  assert.equal((await found(ann)).length, 2);
  await run(account.handle("audited").cancel({ keepSteps: true }));
  assert.equal(await run(q.tasks.erase({ labels: ann })), 2);
});

test("deletes nothing if a cancelled task does not end within waitMs", async () => {
  const { world, run, q, start, found } = labelled();
  const handler = async (_, task) => {
    task.onCancel("close", () => new Promise(() => {}));
    await task.sleep("trial", HOUR);
  };
  await run(start("stuck", handler).submit(null, { id: "a", labels: ann }));
  await world.advance(5_000);
  const waits = [];
  await assert.rejects(run(q.tasks.erase({ labels: ann, waitMs: 2_000, onWait: (count) => waits.push(count) })), {
    code: "TIMEOUT",
    message:
      /nothing was deleted, because 1 of the tasks did not end within 2s, such as "a" of the type "stuck" \(running\)/,
  });
  assert.deepEqual([[...new Set(waits)], await found(ann)], [[1], ["stuck a"]]);
});

test("waitMs begins once the tasks are cancelled", async (t) => {
  const { world, run, q, start } = labelled();
  const sleep = (ms) => new Promise((resolve) => q.store.clock.after(ms, resolve));
  const handler = async (_, task) => {
    task.onCancel("close", () => sleep(1_000));
    await task.sleep("trial", HOUR);
  };
  await run(start("trial", handler).submit(null, { labels: ann }));
  await world.advance(5_000);
  const cancelAll = Reflect.get(AllTypes.prototype, "cancelAll");
  t.mock.method(AllTypes.prototype, "cancelAll").mock.mockImplementationOnce(async function (...args) {
    await sleep(3_000);
    return await cancelAll.apply(this, args);
  });
  assert.equal(await run(q.tasks.erase({ labels: ann, waitMs: 2_000 })), 1);
});

test("keeps a workflow that fails between the check of cleanups and the deletion", async (t) => {
  const { run, q, account, cleaned, found, submit } = withAccounts();
  await submit(["bare"]);
  const purge = Reflect.get(AllTypes.prototype, "purge");
  t.mock.method(AllTypes.prototype, "purge").mock.mockImplementationOnce(async function (...args) {
    await assert.rejects((await account.submit(null, { id: "late", labels: ann })).result(), { code: "TASK_FAILED" });
    return await purge.apply(this, args);
  });
  await assert.rejects(run(q.tasks.erase({ labels: ann })), { message: /^1 of the tasks remain/ });
  assert.deepEqual(await found(ann), ["account late"]);
  assert.deepEqual([await run(q.tasks.erase({ labels: ann })), cleaned], [1, ["late"]]);
});

test("refuses a call without labels, and one with a filter that it would ignore", async () => {
  const { run, q, found, submit } = withAccounts();
  await submit(["bare"]);
  const labels = [undefined, {}, { customer: undefined }];
  for (const options of [undefined, ...labels.map((each) => ({ labels: each })), { labels: ann, state: "done" }])
    await assert.rejects(run(q.tasks.erase(options)), { code: "INVALID_ARGUMENT" });
  assert.deepEqual(await found(ann), ["account bare"]);
});
