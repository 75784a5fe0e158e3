import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../environment.ts";
import { HELD_MS, HeldSessions } from "./held-sessions.ts";

/** Returns a clock whose timers the test fires manually. */
function manualClock(): { readonly clock: Clock; readonly timers: Map<() => void, number> } {
  const timers = new Map<() => void, number>();
  const clock: Clock = {
    now: () => 0,
    wallClock: () => 0,
    after: (delayMs, run) => {
      timers.set(run, delayMs);
      return { cancel: () => void timers.delete(run) };
    },
    soon: (run) => run(),
    afterEvent: (run) => run(),
  };
  return { clock, timers };
}

test("a held session can be taken only once, and releaseAll releases the rest", () => {
  const { clock, timers } = manualClock();
  const released: string[] = [];
  const held = new HeldSessions<string>(clock, (session) => released.push(session));
  held.hold("t-1", "one");
  held.hold("t-2", "two");
  assert.ok(held.has("t-1"));
  assert.equal(held.take("t-1"), "one");
  assert.equal(held.take("t-1"), null);
  assert.ok(!held.has("t-1"));
  held.releaseAll();
  assert.deepEqual(released, ["two"]);
  assert.equal(timers.size, 0, "no timer is left");
});

test("a session that is not taken within HELD_MS is released", () => {
  const { clock, timers } = manualClock();
  const released: string[] = [];
  const held = new HeldSessions<string>(clock, (session) => released.push(session));
  held.hold("t-1", "one");
  const [[run, delayMs] = [() => undefined, 0]] = timers;
  assert.equal(delayMs, HELD_MS);
  run();
  assert.deepEqual(released, ["one"]);
  assert.equal(held.take("t-1"), null);
});
