import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import type { Clock } from "../../../environment.ts";
import { virtualTime } from "../../context/testing/virtual-time.ts";
import { storeErrors } from "../errors.ts";
import { InFlightCalls } from "./in-flight-calls.ts";

const never = new Promise<never>(() => undefined);

test("a TIMEOUT error includes the call's last failure in its message and as its cause", async () => {
  const time = virtualTime();
  const ctx = new InFlightCalls(time.clock).begin("get", 100);
  ctx.lastFailure = storeErrors.permissionDenied("denied");
  await time.advance(40);
  assert.equal(ctx.remainingMs, 60);
  await assert.rejects(time.runUntil(ctx.race(never)), {
    code: "TIMEOUT",
    message: "get: no response within 100 ms (last error: denied)",
    cause: ctx.lastFailure,
  });
  assert.equal(ctx.signal.reason, ctx.reason);
});

test("a call that is past its deadline still accepts a response if its timeout timer has not fired yet", async () => {
  const time = virtualTime();
  const ctx = new InFlightCalls(time.clock).begin("get", 100);
  time.process.pause();
  await time.advance(200);
  assert.equal(ctx.remainingMs, 0);
  assert.equal(await ctx.race(Promise.resolve(7)), 7);
  time.process.resume();
  await assert.rejects(time.runUntil(ctx.race(never)), (error) => error === ctx.reason);
});

test("a call times out when its timer fires, even if the timer fires before the deadline", async () => {
  const time = virtualTime();
  const early: Clock = {
    now: () => time.clock.now(),
    wallClock: () => time.clock.wallClock(),
    after: (ms, run) => time.clock.after(ms - 1, run),
    soon: (run) => time.clock.soon(run),
    afterEvent: (run) => time.clock.afterEvent(run),
  };
  const ctx = new InFlightCalls(early).begin("get", 100);
  await assert.rejects(time.runUntil(ctx.race(never)), { message: "get: no response within 100 ms" });
  assert.equal(time.clock.now(), 99);
});

test("an aborted call fails with ABORTED, even if the signal's reason is a QuorateError", async () => {
  const calls = new InFlightCalls(virtualTime().clock);
  const controller = new AbortController();
  const ctx = calls.begin("put", 100, controller);
  const cause = storeErrors.closed("lock");
  controller.abort(cause);
  const expected = { code: "ABORTED", message: "put: its signal was aborted", cause };
  await assert.rejects(ctx.race(never), expected);
  assert.throws(() => calls.begin("put", 100, controller), expected);
});

test("begin() rejects a timeout that is zero, negative, NaN or too large for a timer", () => {
  const calls = new InFlightCalls(virtualTime().clock);
  for (const timeoutMs of [0, -1, Number.NaN, 2 ** 31]) {
    assert.throws(() => calls.begin("get", timeoutMs), {
      code: "INVALID_ARGUMENT",
      message: `get: timeoutMs is ${timeoutMs}: it must be above 0 and at most 2147483647`,
    });
  }
});

test("close() cancels the calls in flight, removes their abort listeners and rejects new calls", async () => {
  const time = virtualTime();
  const busy: boolean[] = [];
  const calls = new InFlightCalls(time.clock, (isBusy) => busy.push(isBusy));
  const { signal } = new AbortController();
  const finished = calls.begin("get", 100, { signal });
  const watch = calls.begin("watch", Number.POSITIVE_INFINITY, { signal });
  finished.release();
  finished.release();
  assert.deepEqual(busy, [true]);

  const pending = watch.race(never);
  calls.close(new Error("wrong cluster"));
  await assert.rejects(pending, { code: "CLOSED", message: "watch: the store is closed: wrong cluster" });
  assert.deepEqual(busy, [true, false]);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
  assert.throws(() => calls.begin("get", 100), { code: "CLOSED" });
  await time.advance(1_000);
  assert.equal(finished.reason, null);
});
