/**
 * The virtual time of a test cluster, which has two modes:
 *
 * - `free`: time follows real time, and `advance` and `play` fast-forward it. Almost no time passes while the test is
 *   blocked, for example at a breakpoint.
 * - `manual`: time advances only while the test waits for the cluster, as in `advance`, `play` or `expire`.
 *
 * A test's fake timers do not affect it, because it takes real time from `nodeClock`.
 */
import type { Scheduled } from "../environment.ts";
import { nextIteration, nodeClock } from "../shared/node/clock.ts";
import { Timeline } from "../simulator/virtual/timeline.ts";

/** How virtual time advances: `free` follows real time, and `manual` advances only when the test requests it. */
export type ClockMode = "free" | "manual";

/** The interval at which the `free` clock samples real time, in ms. */
const TICK_MS = 1;
/** The maximum virtual time that passes in one tick, in ms. */
const MAX_TICK_MS = 50;
/** Time advances in slices of this many ms, so that concurrent callers can interleave. */
const SLICE_MS = 100;
/** The slice between two attempts to skip idle time, in ms. */
const SKIP_SLICE_MS = 25;
/** The end of an `advance` is not skipped, so that the members' periodic work is up to date when it returns. */
const UNSKIPPED_MS = 100;

export class TestTime {
  readonly timeline: Timeline = new Timeline(nextIteration);
  readonly mode: ClockMode;
  #last: Promise<unknown> = Promise.resolve();
  #tick: Scheduled | null = null;
  #closed = false;
  /** For each caller that is advancing time, the time up to which it allows skipping. */
  readonly #skipLimits: number[] = [];

  constructor(mode: ClockMode) {
    this.mode = mode;
  }

  /** Milliseconds of virtual time since the cluster was created. */
  get now(): number {
    return this.timeline.now;
  }

  /** Starts following real time in `free` mode. Does nothing in `manual` mode. */
  start(): void {
    if (this.mode === "free") this.#followFrom(nodeClock.now());
  }

  /**
   * Advances virtual time by `ms`, as fast as possible.
   * @param skipIdle skips idle time, at most up to the time that it is given
   */
  async advance(ms: number, skipIdle: (limit: number) => void): Promise<void> {
    const end = this.now + ms;
    await this.#whileLimiting(end - UNSKIPPED_MS, async () => {
      while (this.now < end && !this.#closed) {
        await this.#runExclusive(async () => {
          await this.timeline.run(Math.min(SKIP_SLICE_MS, Math.max(0, end - this.now)));
          skipIdle(Math.min(...this.#skipLimits));
        });
      }
    });
  }

  /**
   * Advances virtual time until `condition` is true, for at most `maxMs`. Returns whether the condition was met. Skips
   * no time, because the condition may be waiting for real IO.
   */
  async until(condition: () => boolean, maxMs: number): Promise<boolean> {
    const end = this.now + maxMs;
    await this.#whileLimiting(this.now, async () => {
      while (!condition() && this.now < end && !this.#closed) {
        await this.#runExclusive(() => this.timeline.run(Math.min(SLICE_MS, Math.max(0, end - this.now)), condition));
      }
    });
    return condition();
  }

  async #whileLimiting(skipLimit: number, run: () => Promise<void>): Promise<void> {
    this.#skipLimits.push(skipLimit);
    try {
      await run();
    } finally {
      this.#skipLimits.splice(this.#skipLimits.indexOf(skipLimit), 1);
    }
  }

  close(): void {
    this.#closed = true;
    this.#tick?.cancel();
  }

  #followFrom(before: number): void {
    const tick = (): void => {
      const now = nodeClock.now();
      const passed = Math.min(now - before, MAX_TICK_MS);
      void this.#runExclusive(() => this.timeline.run(passed)).then(() => {
        if (!this.#closed) this.#followFrom(now);
      });
    };
    this.#tick = nodeClock.after(TICK_MS, tick, true);
  }

  /** Serializes calls, so that only one advances the timeline at a time. */
  #runExclusive<T>(run: () => Promise<T>): Promise<T> {
    const result = this.#last.then(run);
    this.#last = result.catch(() => undefined);
    return result;
  }
}
