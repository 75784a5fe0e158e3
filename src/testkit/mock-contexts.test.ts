import assert from "node:assert/strict";
import { test } from "node:test";
import { mockStep, mockTask } from "./mock-contexts.ts";

test("steps run with distinct keys, and write through the task's methods", async () => {
  const seen = [];
  const record = (...values) => void seen.push(values.join(" "));
  const signal = AbortSignal.abort();
  const { step } = mockTask({ id: "7", signal, effect: record, log: record, publish: record, append: record });
  const run = async (context) => {
    assert.equal(context.signal, signal);
    for (const method of ["effect", "log", "publish", "append"]) await context[method](method, context.attempt);
    return context.key;
  };
  assert.equal(await step("pay", run), "7/pay/0");
  assert.deepEqual(seen, ["effect 1", "log 1", "publish 1", "append 1"]);
  assert.equal(await step("pay", run), "7/pay/1");
  await assert.rejects(
    step("pay", () => assert.fail("declined")),
    /declined/,
  );
});

test("a checkpoint replaces the state of its own mock only", async () => {
  const task = mockTask({ state: 0, id: undefined });
  assert.deepEqual([task.state, task.id], [0, "task"]);
  await task.checkpoint(1);
  assert.deepEqual([task.state, mockTask().state], [1, null]);
});

test("a race is won by its first member that has settled", async () => {
  const task = mockTask({ receive: (name) => (name === "sent" ? Promise.resolve("yes") : new Promise(() => {})) });
  const members = (name) => ({ reply: task.receive(name), late: task.sleep("late", 86_400_000) });
  assert.deepEqual(await task.race(members("sent")), { winner: "reply", value: "yes" });
  assert.deepEqual(await task.race(members("unsent")), { winner: "late", value: undefined });
  assert.equal(await task.race(Object.values(members("sent"))), "yes");
});

test("a method without a default names the member to give", async () => {
  for (const method of ["receive", "receiveRequest", "call", "spawn", "continueWith"]) {
    await assert.rejects(mockTask()[method]("a"), { code: "INVALID_ARGUMENT", message: new RegExp(`{ ${method} }`) });
  }
});

test("unknown members, and values in place of methods, are rejected", () => {
  assert.throws(() => mockTask({ recieve: () => 1 }), { code: "INVALID_ARGUMENT", message: /recieve/ });
  assert.throws(() => mockTask({ receive: "yes" }), { code: "INVALID_ARGUMENT", message: /give a function/ });
  assert.throws(() => mockStep({ id: "1" }), { code: "INVALID_ARGUMENT" });
});

test("pipe appends through the mock's append, and obeys its signal", async () => {
  const seen = [];
  const { step } = mockTask({ append: async (name, value) => void seen.push([name, value].join(" ")) });
  assert.equal(await step("s", ({ pipe }) => pipe("out", ReadableStream.from(["a", "b"]))), "ab");
  assert.deepEqual(seen, ["out a", "out b"]);
  const { pipe } = mockStep({ signal: AbortSignal.abort("stopped") });
  await assert.rejects(pipe("out", ReadableStream.from([])), (reason) => reason === "stopped");
});
