import assert from "node:assert/strict";
import { test } from "node:test";
import { PrioritySuspension } from "./priority-suspension.ts";

const MINUTE = 60_000;

test("suspensions grow to a limit although hours lie between them, and start over after a day", () => {
  const suspension = new PrioritySuspension();
  let now = 0;
  for (const [pause, minutes] of [
    [0, 1],
    [0, 4],
    [600, 16],
    [1, 64],
    [1, 256],
    [1_439, 256],
    [1_440, 1],
  ] as const) {
    now += pause * MINUTE;
    assert.equal(suspension.begin(now), true);
    now += minutes * MINUTE;
    assert.deepEqual([suspension.isActive(now - 1), suspension.isActive(now)], [true, false]);
  }
});

test("a further report restarts a suspension without making it longer", () => {
  const suspension = new PrioritySuspension();
  suspension.begin(0);
  assert.equal(suspension.begin(7_000), false);
  assert.deepEqual([suspension.isActive(66_999), suspension.isActive(67_000)], [true, false]);
});
