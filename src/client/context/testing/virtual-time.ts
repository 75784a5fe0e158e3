import type { Clock } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { ClockRate, VirtualClock } from "../../../simulator/virtual/clock.ts";
import { VirtualProcess } from "../../../simulator/virtual/process.ts";
import { settle } from "../../../simulator/virtual/testing/settle.ts";
import { Timeline } from "../../../simulator/virtual/timeline.ts";

/** One simulated process and its clock. */
export interface VirtualTime {
  readonly clock: Clock;
  /** The simulated process. Pausing it stops its timers, but not its clock. */
  readonly process: VirtualProcess;
  advance(ms: number): Promise<unknown>;
  /** Advances time until `promise` settles, and returns its result. */
  runUntil<T>(promise: Promise<T>): Promise<T>;
}

const MAX_RUN_MS = 600_000;

export function virtualTime(): VirtualTime {
  const timeline = new Timeline(settle);
  const process = new VirtualProcess(timeline);
  return {
    clock: new VirtualClock(timeline, new ClockRate(timeline), process),
    process,
    advance: (ms) => timeline.run(ms),
    async runUntil(promise) {
      let isSettled = false;
      void Promise.allSettled([promise]).then(() => {
        isSettled = true;
      });
      assert(await timeline.run(MAX_RUN_MS, () => isSettled), `the promise did not settle within ${MAX_RUN_MS} ms`);
      return await promise;
    },
  };
}
