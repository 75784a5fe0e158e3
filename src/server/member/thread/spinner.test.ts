import assert from "node:assert/strict";
import { test } from "node:test";
import { MIN_STREAK, SPIN_MS, Spinner } from "./spinner.ts";

/**
 * Returns how long the thread polled during each gap between a response and the next request. Gaps and results are in
 * tenths of the spin limit.
 */
function polling(gaps: number[]) {
  let time = 0;
  const scheduled: (() => void)[] = [];
  const spinner = new Spinner({ now: () => (1.001 * time * SPIN_MS) / 10, soon: (run) => scheduled.push(run) });
  return gaps.map((gap) => {
    let polled = 0;
    spinner.responded();
    for (const end = time + gap; time < end;) {
      time++;
      polled += scheduled.length;
      scheduled.shift()?.();
    }
    spinner.received();
    scheduled.shift()?.();
    assert.equal(scheduled.length, 0);
    return polled;
  });
}

test("the spinner does not poll if requests arrive further apart than the spin limit", () => {
  assert.deepEqual(polling(Array(10).fill(11)), Array(10).fill(0));
});

test("the spinner starts polling after consecutive fast requests, polls for at most the spin limit, and stops after one late request", () => {
  assert.deepEqual(polling([...Array(MIN_STREAK).fill(2), 3, 500, 2]), [...Array(MIN_STREAK).fill(0), 3, 10, 0]);
});
