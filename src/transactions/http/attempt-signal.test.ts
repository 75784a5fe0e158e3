import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { attemptSignal } from "./attempt-signal.ts";

const HOUR_MS = 3_600_000;

test("the signal times out with a TimeoutError unless it was released, also under fake timers", async (t) => {
  const later = sleep(5);
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const [released, kept] = [attemptSignal(1, undefined), attemptSignal(1, undefined)];
  released.release();
  await later;
  t.mock.timers.reset();
  while (!kept.signal.aborted) await sleep(1);
  assert.equal(kept.signal.reason.name, "TimeoutError");
  assert.equal(released.signal.aborted, false);
});

test("requests share one listener on their caller's signal, which aborts those that are in flight", () => {
  const caller = new AbortController();
  const attempts = Array.from({ length: 20 }, () => attemptSignal(HOUR_MS, caller.signal));
  assert.equal(getEventListeners(caller.signal, "abort").length, 1);
  attempts[0].release();
  caller.abort("stop");
  attempts.push(attemptSignal(HOUR_MS, caller.signal));
  assert.deepEqual(
    attempts.map(({ signal }) => signal.reason),
    [undefined, ...Array(20).fill("stop")],
  );
  for (const attempt of attempts) attempt.release();
  assert.deepEqual(getEventListeners(caller.signal, "abort"), []);
});

test("a signal whose earlier requests have ended still aborts the next", () => {
  const caller = new AbortController();
  attemptSignal(HOUR_MS, caller.signal).release();
  const next = attemptSignal(HOUR_MS, caller.signal);
  caller.abort("stop");
  assert.equal(next.signal.reason, "stop");
  next.release();
});

test("the timer does not keep the process alive", () => {
  const timers = () => process.getActiveResourcesInfo().filter((type) => type === "Timeout").length;
  const before = timers();
  const attempt = attemptSignal(HOUR_MS, undefined);
  assert.equal(timers(), before);
  attempt.release();
});
