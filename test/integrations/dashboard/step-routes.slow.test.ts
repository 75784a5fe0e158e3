import assert from "node:assert/strict";
import { after, test } from "node:test";
import { CHANGED, FAILED, NOW, startDashboard } from "./fixture.ts";
import { runManySteps, startOrder } from "./step-data.ts";

const d = await startDashboard();
after(() => d.close());

test("a suspended task shows its steps, its wait and its child, and gets a repeated message once", async () => {
  await using order = await startOrder(d.q, "order");
  const task = { type: "order", id: "1" };
  const send = (name, value, messageId) => d.call("sendTaskMessage", { ...task, ...NOW, name, value, messageId });
  const sent = await Promise.all([1, 2].map(() => send("note", '{"a":1,"a":2}', "n")));
  assert.equal(sent.filter(({ duplicate }) => duplicate).length, 1);
  assert.match(sent[0].warning, /the key "a" twice/);

  const view = await d.call("getTask", task);
  assert.deepEqual(
    view.steps.map(({ kind, name, occurrence, state }) => `${kind} ${name} ${occurrence} ${state}`),
    [
      "step charge 1 done",
      "step charge 2 done",
      "step approval 1 failed",
      "call ship 1 done",
      "receive approval 1 waiting",
    ],
  );
  assert.deepEqual(JSON.parse(view.steps[0].result.text), { run: 1, cents: "99", text: "approval" });
  assert.partialDeepStrictEqual(view, { pendingCount: 1, pendingMessages: [{ name: "note", id: "n" }] });
  assert.deepEqual((await d.call("getTask", view.steps[3].child)).parent, task);
  assert.partialDeepStrictEqual((await d.call("listTasks", { type: "order" })).tasks, [
    { state: "waiting", waitingFor: [{ kind: "receive", name: "approval", dueAt: view.dueAt }] },
  ]);

  for (const [name, value, message] of [
    ["approval", "null", /value is null/],
    ["approval", "yes", /must be JSON/],
    ["approval", "9007199254740993", /write it as a string/],
    ["approval", JSON.stringify("x".repeat(300_000)), /limit is 262144/],
    ["", "1", /1 to 128 bytes/],
  ]) {
    await assert.rejects(send(name, value, "a"), { status: 400, message });
  }
  await send("approval", " ", "a");
  assert.equal(await order.task.result(), "no value");
  assert.equal((await send("approval", " ", "a")).duplicate, true);
  await assert.rejects(send("approval", "1", "b"), { status: 409, code: "TASK_FINISHED" });
});

test("a failed task is retried from one occurrence of a step", async () => {
  await using order = await startOrder(d.q, "retried");
  const from = { ...FAILED, type: "retried", id: "1", kind: "step", name: "charge", occurrence: 2 };
  await assert.rejects(d.call("retryTaskFrom", from), CHANGED);
  await order.task.send("approval", "fail");
  await assert.rejects(order.task.result(), /rejected/);
  await assert.rejects(d.call("retryTaskFrom", { ...from, occurrence: 3 }), { status: 400, message: /has no step/ });
  await d.call("retryTaskFrom", from);
  await assert.rejects(order.task.result(), /rejected/);
  assert.deepEqual(order.runs, [1, 2, 2]);
});

test("a long timeline is paged and searched, and starts at its last page", async () => {
  await runManySteps(d.q, "batch", 1_020);
  const pageOf = async (filter) => {
    const { steps, page, pageCount, stepCount } = await d.call("getTask", { type: "batch", id: "1", ...filter });
    assert.equal(stepCount, 1_020);
    return [`${page}/${pageCount}`, steps.length, steps[0]?.name];
  };
  assert.deepEqual(await pageOf({}), ["21/21", 20, "item 1001"]);
  assert.deepEqual(await pageOf({ page: 2 }), ["2/21", 50, "item 51"]);
  assert.deepEqual(await pageOf({ page: 99, search: "ITEM 77" }), ["1/1", 11, "item 77"]);
  assert.deepEqual(await pageOf({ search: "none" }), ["1/1", 0, undefined]);
});

test("many pending messages and deeply nested results give a small response", async () => {
  const nested = JSON.parse(`${"[".repeat(500)}${"]".repeat(500)}`);
  const type = d.q.tasks.define("nested", (_, { step }) => step("deep", () => nested));
  const task = await type.submit(null, { id: "1" });
  for (let n = 0; n < 51; n++) await task.send("note", n);
  const { pendingMessages, pendingCount } = await d.call("getTask", { type: "nested", id: "1" });
  assert.deepEqual([pendingMessages.length, pendingCount], [50, 51]);
  await using _worker = type.start();
  await task.result();
  assert.equal((await d.call("getTask", { type: "nested", id: "1" })).steps[0].result.text, JSON.stringify(nested));
});
