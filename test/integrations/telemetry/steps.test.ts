import assert from "node:assert/strict";
import { test } from "node:test";
import { SpanStatusCode, trace } from "@opentelemetry/api";
import { NonRetryableError } from "../../../src/core.ts";
import { setUp } from "../../workflows/fixture.ts";
import { assertChildren, inRequest, registerSdk } from "./sdk.ts";

const msOf = ([seconds, nanoseconds]) => Math.round(seconds * 1_000 + nanoseconds / 1e6);

test("a task's steps, waits and children are in one trace, once each, and a suspension is not an error", async (t) => {
  const sdk = registerSdk(t);
  const { world, q, run } = setUp();
  const shipping = q.tasks.define("shipping", (_, task) => task.step("label", () => "L1"));
  const active = [];
  const order = q.tasks.define("order", async (_, task) => {
    for (let n = 0; n < 2; n++) {
      await task.step("charge", () => void active.push(trace.getActiveSpan()));
      await task.sleep("pause", 10_000);
    }
    await task.receive("approval", { timeoutMs: 20_000 });
    await task.receive("address");
    return await task.call("ship", shipping, null);
  });
  for (const type of [order, shipping]) type.start();
  const task = await run(inRequest(() => order.submit(null, { id: "o1" })));
  await world.advance(15_000);
  const { dueAt } = await run(task.status({ details: true }));
  const wait = {
    "quorate.step.kind": "sleep",
    "quorate.step.name": "pause",
    "quorate.step.occurrence": 2,
    "quorate.step.due_at": new Date(dueAt).toISOString(),
  };
  assert.deepEqual(
    sdk.spans("process order")[1].events.map(({ name, attributes }) => [name, attributes]),
    [["quorate.task.wait", wait]],
  );
  await world.advance(45_000);
  await run(task.send("address", "here"));
  assert.equal(await run(task.result()), "L1");

  const [runs, charges, pauses] = ["process order", "step charge", "sleep pause"].map((name) => sdk.spans(name));
  assert.deepEqual(
    runs.map(({ status, attributes }) => [status.code, attributes["quorate.task.suspended"]]),
    [true, true, true, true, undefined].map((isSuspended) => [SpanStatusCode.UNSET, isSuspended]),
  );
  assert.deepEqual(active, charges);
  for (const [at, charge] of charges.entries()) assertChildren(runs[at], [charge], 1);
  assert.partialDeepStrictEqual(pauses[1].attributes, { ...wait, "messaging.message.id": "o1" });
  assert.ok(msOf(pauses[1].duration) >= 10_000);
  assert.equal(msOf(pauses[1].startTime), dueAt - 10_000);
  const waits = [...pauses, ...["receive approval", "receive address", "call ship"].map((name) => sdk.span(name))];
  assertChildren(sdk.span("submit order"), waits, 5);
  assert.deepEqual(
    waits.map(({ status, attributes }) => [status.code, attributes["quorate.step.state"]]),
    ["done", "done", "timedOut", "done", "done"].map((state) => [SpanStatusCode.UNSET, state]),
  );
  assert.equal(waits[4].attributes["quorate.step.child.id"], sdk.span("step label").attributes["messaging.message.id"]);
  assertChildren(runs[4], [sdk.span("submit shipping")], 1);
  assertChildren(sdk.span("submit shipping"), [sdk.span("process shipping")], 1);
  assertChildren(sdk.span("process shipping"), [sdk.span("step label")], 1);
});

test("each failed run of a step and a failed child are errors, and a step nests in the handler's own span", async (t) => {
  const sdk = registerSdk(t);
  const { q, run } = setUp();
  const child = q.tasks.define("child", () => Promise.reject(new NonRetryableError("broken")));
  const handler = async (_, task) => {
    await trace.getTracer("test").startActiveSpan("own", async (span) => {
      await task.step("flaky", ({ attempt }) => assert.equal(attempt, 2)).finally(() => span.end());
    });
    return await task.call("help", child, null).catch(({ code }) => code);
  };
  const parent = q.tasks.define("parent", handler, { retry: { baseMs: 1 } });
  for (const type of [child, parent]) type.start().on("failed", () => undefined);
  assert.equal(await run((await run(parent.submit(null))).result()), "TASK_FAILED");
  const spans = [...sdk.spans("step flaky"), sdk.span("call help")];
  assert.deepEqual(
    spans.map(({ status, attributes }) => [status.code, attributes["error.type"]]),
    [
      [SpanStatusCode.ERROR, "AssertionError"],
      [SpanStatusCode.UNSET, undefined],
      [SpanStatusCode.ERROR, "TASK_FAILED"],
    ],
  );
  assertChildren(sdk.spans("own")[0], spans.slice(0, 2), 2);
  assert.equal(sdk.spans("process parent")[0].attributes["quorate.task.suspended"], true);
});

test("a span processor that throws does not affect steps", async (t) => {
  const sdk = registerSdk(t);
  t.mock.method(sdk.processor, "onEnd", () => assert.fail("broken exporter"));
  const { q, run } = setUp();
  const type = q.tasks.define("job", async (_, { step, sleep }) => {
    const first = await step("first", () => 1);
    await sleep("pause", 5_000);
    return first;
  });
  type.start();
  const task = await run(type.submit(null));
  await run(task.result());
  assert.deepEqual(await run(task.status()), { state: "done", stage: "done", attempts: 1, result: 1 });
});

test("a cached run gets a span for each claim, with the steps that have run under it", async (t) => {
  const sdk = registerSdk(t);
  const { q, run } = setUp();
  let calls = 0;
  const poll = q.tasks.define("poll", async (_, task) => {
    calls++;
    for (let n = 0; n < 32; n++) await task.step("fill", () => n);
    for (let n = 0; n < 2; n++) {
      await task.sleep("pause", 1_000);
      await task.step("check", () => n);
    }
  });
  poll.start();
  await run(inRequest(() => poll.submit(null)).then((task) => task.result()));

  const runs = sdk.spans("process poll");
  assert.deepEqual(
    [calls, runs.map(({ attributes }) => attributes["quorate.task.suspended"])],
    [1, [true, true, undefined]],
  );
  for (const [at, check] of sdk.spans("step check").entries()) assertChildren(runs[at + 1], [check], 1);
  assertChildren(sdk.span("submit poll"), sdk.spans("sleep pause"), 2);
});
