import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { OperationContext, tryOnceIfZeroTimeout } from "./operation-context.ts";
import { virtualTime } from "./testing/virtual-time.ts";

const never = new Promise<never>(() => undefined);

test("a context ends on its timeout or its signal, whichever comes first", async () => {
  const time = virtualTime();
  const { clock } = time;
  using timed = new OperationContext(clock, { timeoutMs: 100 });
  await assert.rejects(time.runUntil(timed.race(never)), { code: "TIMEOUT", message: /after 100 ms/ });
  assert.equal(clock.now(), 100);
  assert.throws(() => timed.throwIfDone(), { code: "TIMEOUT" });

  const controller = new AbortController();
  using signalled = new OperationContext(clock, { signal: controller.signal, timeoutMs: 100 });
  const pending = signalled.race(never);
  controller.abort(new Error("enough"));
  await assert.rejects(time.runUntil(pending), (error: { code: string; cause: Error }) => {
    return error.code === "ABORTED" && error.cause.message === "enough";
  });
  await assert.rejects(signalled.race(Promise.resolve(1)), { code: "ABORTED" });
  using named = new OperationContext(clock, { timeoutMs: 100, label: 'lock "a"' });
  await assert.rejects(time.runUntil(named.race(never)), { message: /^lock "a": timed out after 100 ms/ });
  assert.throws(() => new OperationContext(clock, { timeoutMs: -1 }), {
    code: "INVALID_ARGUMENT",
    message: /timeoutMs is -1/,
  });
});

test("race() returns a result before the deadline, and rejects with TIMEOUT after it even if a process pause has delayed the timer", async () => {
  const time = virtualTime();
  const { clock, process } = time;
  using ctx = new OperationContext(clock, { timeoutMs: 1_000 });
  assert.equal(await time.runUntil(ctx.race(Promise.resolve(7))), 7);
  assert.equal(ctx.callOptions().timeoutMs, 1_000);
  process.pause();
  await time.advance(2_000);
  assert.equal(ctx.signal.aborted, false, "the timeout timer must not fire while the process is paused");
  assert.ok(ctx.isDone);
  assert.throws(() => ctx.callOptions(), { code: "TIMEOUT" }, "a store rejects a timeout of 0");
  await assert.rejects(ctx.race(Promise.resolve(7)), { code: "TIMEOUT" });
});

test("a timeout above the timer limit expires on time, and callOptions caps it at that limit", async () => {
  const time = virtualTime();
  const { clock } = time;
  using ctx = new OperationContext(clock, { timeoutMs: 2 ** 32 });
  assert.equal(
    ctx.callOptions().timeoutMs,
    2 ** 31 - 1,
    "callOptions() must cap the timeout, because a store rejects a longer one",
  );
  await time.advance(2 ** 31);
  assert.equal(ctx.isDone, false);
  await time.advance(2 ** 31);
  assert.ok(ctx.signal.aborted);
});

test("a context ends with its parent, immediately if the parent has already ended", async () => {
  const time = virtualTime();
  const { clock } = time;
  const controller = new AbortController();
  using outerCtx = new OperationContext(clock, { signal: controller.signal });
  using child = new OperationContext(clock, {}, outerCtx);
  const pending = [child.race(never), child.race(never)];
  controller.abort();
  for (const promise of pending) await assert.rejects(time.runUntil(promise), { code: "ABORTED" });
  assert.equal(child.signal.reason, outerCtx.signal.reason);
  using late = new OperationContext(clock, {}, outerCtx);
  assert.throws(() => late.throwIfDone(), { code: "ABORTED" });
});

test("raceWrite reports OUTCOME_UNKNOWN once the write is sent, and sends nothing after the context has ended", async () => {
  const time = virtualTime();
  using ctx = new OperationContext(time.clock, { timeoutMs: 100 });
  await assert.rejects(time.runUntil(ctx.raceWrite("put", () => never)), { code: "OUTCOME_UNKNOWN" });
  await assert.rejects(
    ctx.raceWrite("put", () => assert.fail("no write may be sent after the context has ended")),
    { code: "TIMEOUT" },
  );
});

test("with a timeout of 0, beforeBlocking() on a child context throws TIMEOUT and also ends the parent context", () => {
  const { clock } = virtualTime();
  using parent = new OperationContext(clock, tryOnceIfZeroTimeout({ timeoutMs: 0, label: "lock" }));
  using child = new OperationContext(clock, {}, parent);
  assert.equal(child.isDone, false);
  assert.throws(() => child.beforeBlocking(), { code: "TIMEOUT", message: /^lock: timed out after 0 ms/ });
  assert.equal(child.reason, parent.reason);
  assert.ok(parent.isDone);
});

test("release() detaches a context from its timer, signal and parent", async () => {
  const time = virtualTime();
  const { signal } = new AbortController();
  using parent = new OperationContext(time.clock, { timeoutMs: 50 });
  const ctx = new OperationContext(time.clock, { signal, timeoutMs: 100 }, parent);
  ctx.release();
  await time.advance(200);
  assert.ok(parent.isDone);
  assert.equal(ctx.reason, null);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

test("a context without a timeout sets no timer, and creates its AbortController on first use", async (t) => {
  const { clock } = virtualTime();
  const after = t.mock.method(clock, "after");
  const controller = t.mock.method(globalThis, "AbortController");
  using ctx = new OperationContext(clock);
  await ctx.race(Promise.resolve());
  assert.equal(controller.mock.callCount(), 0);
  assert.equal(ctx.callOptions().signal, ctx.signal);
  assert.equal(controller.mock.callCount(), 1);
  assert.equal(after.mock.callCount(), 0);
});
