import assert from "node:assert/strict";
import { test } from "node:test";
import { checkWorkflow } from "../index.ts";

const workflow = (body) => (q) => q.tasks.define("credit", (_, task) => body(q.lock("account"), task));
const step = (task, name) => task.step(name, () => null);

test("a lock around several steps is reported, and one around each is not", async () => {
  const both = workflow((lock, task) => lock.run(() => step(task, "read").then(() => step(task, "write"))));
  await assert.rejects(checkWorkflow(both, { input: null }), {
    code: "WORKFLOW_DIFFERS",
    message: /lock "account" is held around the steps "read" and "write".*perKey/s,
  });
  const each = workflow(async (lock, task) => {
    for (const name of ["a", "b"]) await lock.run(() => step(task, name));
  });
  assert.equal((await checkWorkflow(each, { input: null })).outcome.state, "done");
});

test("without strict, a lock around several steps fails after a crash, and a permit is only a note", async () => {
  const around = (lockOf) => (q) =>
    q.tasks.define("credit", (_, task) => lockOf(q).run(() => step(task, "read").then(() => step(task, "write"))));
  const check = (lockOf) => checkWorkflow(around(lockOf), { input: null, strict: false });
  await assert.rejects(
    check((q) => q.lock("account")),
    { code: "WORKFLOW_DIFFERS", message: /lock "account" was released after the step "read"/ },
  );
  const { notes } = await check((q) => q.semaphore("account", { permits: 2 }));
  assert.match(notes.join(), /semaphore "account" is held around the steps/);
});
