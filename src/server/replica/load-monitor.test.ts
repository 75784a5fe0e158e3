import assert from "node:assert/strict";
import { test } from "node:test";
import { LoadMonitor } from "./load-monitor.ts";

function start() {
  const monitor = new LoadMonitor(10, 250);
  let now = 5_000;
  let cpuMs = 2_000;
  monitor.tick(now, cpuMs);
  return {
    /** Delivers `count` ticks that are `intervalMs` apart, and returns whether the member is then steady. */
    ticks: (count: number, intervalMs: number, cpuShare = 1): boolean => {
      for (let i = 0; i < count; i++) {
        now += intervalMs;
        cpuMs += cpuShare * intervalMs;
        monitor.tick(now, cpuMs);
      }
      return monitor.isSteady(now);
    },
    replicate: (bytes: number): boolean => {
      monitor.replicating(bytes, now);
      return monitor.isSteady(now);
    },
  };
}

test("a member whose ticks are a little late, or rarely late, is steady", () => {
  const { ticks } = start();
  assert.deepEqual([ticks(1_000, 15), ticks(1, 150), ticks(100, 10), ticks(1, 150)], [true, true, true, true]);
});

test("a member whose ticks keep being late is not steady until 10 s later, whether it is busy or starved", () => {
  for (const cpuShare of [1, 0]) {
    const { ticks } = start();
    assert.deepEqual([ticks(4, 70, cpuShare), ticks(990, 10), ticks(20, 10)], [false, false, true]);
  }
});

test("a stall without warning is remembered for five minutes, and one under overload for 10 s", () => {
  const { ticks } = start();
  assert.deepEqual([ticks(1, 600), ticks(29_900, 10), ticks(200, 10)], [false, false, true]);
  assert.deepEqual([ticks(4, 70), ticks(1, 600), ticks(1_010, 10)], [false, false, true]);
});

test("a suspended process is steady as soon as it resumes", () => {
  assert.equal(start().ticks(1, 900, 0.05), true);
});

test("a leader is not steady for 2 s after a burst of entries, but is at a moderate rate", () => {
  const { ticks, replicate } = start();
  for (let i = 0; i < 100; i++) assert.ok(replicate(20_000) && ticks(1, 10));
  assert.deepEqual([replicate(300_000), ticks(190, 10), ticks(20, 10)], [false, false, true]);
});
