/** Instrumentation wraps what a handler receives, and helpers copy a step's context. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setUpHandler } from "../workflows/handler-fixture.ts";

test("a context works through a proxy or as a prototype", async () => {
  const result = await setUpHandler().resultOf(async (_, task) => {
    await { ...task }.checkpoint(1);
    const derived = Object.assign(Object.create(task), { log: "own" });
    await new Proxy(task, {}).sleep("s", 100);
    return [derived.log, typeof task.log, await derived.step("a", () => derived.state)];
  });
  assert.deepEqual(result, ["own", "function", 1]);
});

test("a copy of a step's context has all its members", async () => {
  const result = await setUpHandler().resultOf((_, task) => task.step("a", (step) => Object.keys({ ...step }).sort()));
  assert.deepEqual(result, ["append", "attempt", "effect", "key", "log", "pipe", "publish", "signal"]);
});

test("a batch handler may proxy its tasks", async () => {
  const { q, run } = setUpHandler();
  const type = q.tasks.type("batch");
  type.workBatch((tasks) => tasks.map((task) => new Proxy(task, {}).signal.aborted), { size: 1 });
  assert.equal(await run((await run(type.submit(null))).result()), false);
});
