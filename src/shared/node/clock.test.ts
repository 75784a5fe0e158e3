import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeClock } from "./clock.ts";

test("a timer longer than Node's maximum delay does not fire immediately", async () => {
  const ran: number[] = [];
  const timers = [2 ** 31, 2 ** 40, Number.POSITIVE_INFINITY].map((ms) => nodeClock.after(ms, () => ran.push(ms)));
  await new Promise<void>((done) => nodeClock.after(20, done, true));
  assert.deepEqual(ran, []);
  for (const timer of timers) timer.cancel();
});
