import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../../environment.ts";
import { HELD_MS, HeldSessions } from "./held-sessions.ts";

/** A clock whose timers run when they are told to. */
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

test("a session is there for who comes for it, once", () => {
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

test("a session that nobody comes for is let go", () => {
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
