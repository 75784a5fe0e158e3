import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../connection/testing/memory-world.ts";
import { OperationContext } from "./operation-context.ts";

const never = new Promise<never>(() => undefined);

test("a wait ends with whatever is first: its time, its signal, or what it depends on", async () => {
  const world = new MemoryWorld();
  const { clock } = world.client().store;
  using timed = new OperationContext(clock, { timeoutMs: 100 });
  await assert.rejects(world.play(timed.race(never)), { code: "TIMEOUT", message: /after 100 ms/ });
  assert.equal(clock.now(), 100);
  assert.throws(() => timed.throwIfDone(), { code: "TIMEOUT" });

  const controller = new AbortController();
  using signalled = new OperationContext(clock, { signal: controller.signal, timeoutMs: 100 });
  const given = signalled.race(never);
  controller.abort(new Error("enough"));
  await assert.rejects(world.play(given), (error: { code: string; cause: Error }) => {
    return error.code === "ABORTED" && error.cause.message === "enough";
  });
  await assert.rejects(signalled.race(Promise.resolve(1)), { code: "ABORTED" });
  using named = new OperationContext(clock, { timeoutMs: 100, what: 'lock "a"' });
  await assert.rejects(world.play(named.race(never)), { message: /^lock "a": timed out after 100 ms/ });
  assert.throws(() => new OperationContext(clock, { timeoutMs: -1 }), {
    code: "INVALID_ARGUMENT",
    message: /timeoutMs is -1/,
  });
});

test("what is done in time is given, and a process that was paused learns that its time is over", async () => {
  const world = new MemoryWorld();
  const { store, process } = world.client();
  using ctx = new OperationContext(store.clock, { timeoutMs: 1_000 });
  assert.equal(await world.play(ctx.race(Promise.resolve(7))), 7);
  assert.equal(ctx.callOptions().timeoutMs, 1_000);
  process.pause();
  await world.pass(2_000);
  assert.equal(ctx.signal.aborted, false, "no timer could run");
  assert.ok(ctx.isDone);
  assert.throws(() => ctx.callOptions(), { code: "TIMEOUT" }, "a store refuses a call that has no time");
  await assert.rejects(ctx.race(Promise.resolve(7)), { code: "TIMEOUT" });
});

test("a time longer than any timer is waited for in pieces", async () => {
  const world = new MemoryWorld();
  const { clock } = world.client().store;
  using ctx = new OperationContext(clock, { timeoutMs: 2 ** 32 });
  assert.equal(ctx.callOptions().timeoutMs, 2 ** 31 - 1, "a store takes no longer one");
  await world.pass(2 ** 31);
  assert.equal(ctx.isDone, false);
  await world.pass(2 ** 31);
  assert.ok(ctx.signal.aborted);
});

test("a wait that depends on another ends with it, and one that began too late at once", async () => {
  const world = new MemoryWorld();
  const { clock } = world.client().store;
  const controller = new AbortController();
  using outerCtx = new OperationContext(clock, { signal: controller.signal });
  using part = new OperationContext(clock, {}, outerCtx);
  const given = [part.race(never), part.race(never)];
  controller.abort();
  for (const one of given) await assert.rejects(world.play(one), { code: "ABORTED" });
  assert.equal(part.signal.reason, outerCtx.signal.reason);
  using late = new OperationContext(clock, {}, outerCtx);
  assert.throws(() => late.throwIfDone(), { code: "ABORTED" });
});
