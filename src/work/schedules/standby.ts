/**
 * Lets one of several schedulers fire the schedules that are due together. Each tries the first of them, and the one that
 * succeeds continues. The others wait for as long as their watch shows progress. This only saves requests: the comparison
 * in each transaction still decides, so nothing is stored and schedulers of any release can take part.
 */
import type { Clock } from "../../environment.ts";
import type { StoredSchedule } from "./stored-schedule.ts";

/** Fewer due schedules are fired by every scheduler. */
const MIN_DUE = 5;
/** A scheduler takes over after this long without progress. It is a quarter of the least time in which a run is missed. */
const QUIET_MS = 250;
/** Lets the previous winner, which has read the types' settings, win again. */
const HEAD_START_MS = 125;
const MAX_WAIT_MS = 2_000;

export class Standby {
  readonly #clock: Clock;
  /** When another scheduler last fired a schedule, on the monotonic clock. Null if this one has won since. */
  #otherFiredAt: number | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @param first the schedule that has been due for longest */
  isWaiting(first: StoredSchedule): boolean {
    if (this.#otherFiredAt === null) return false;
    return (
      this.#clock.now() - this.#otherFiredAt < QUIET_MS || this.#clock.wallClock() - (first.next ?? 0) < HEAD_START_MS
    );
  }

  /** Whether to try one of the due schedules before the rest. The previous winner does not. */
  isContended(due: number): boolean {
    return this.#otherFiredAt !== null && due >= MIN_DUE;
  }

  onWon(): void {
    this.#otherFiredAt = null;
  }

  onOtherFired(): void {
    this.#otherFiredAt = this.#clock.now();
  }

  /** Call it when another process has written a schedule. Its clock may be slightly ahead. */
  onChange(before: StoredSchedule, after: StoredSchedule): void {
    if (after.next !== before.next && (before.next ?? Infinity) <= this.#clock.wallClock() + QUIET_MS)
      this.onOtherFired();
  }

  /** The other scheduler may be slow, or ignore this schedule, so a run waits for at most a quarter of its grace period. */
  mayWait({ next, everyMs, cron }: Pick<StoredSchedule, "next" | "cron"> & { readonly everyMs?: number }): boolean {
    const hasSeconds = cron !== undefined && cron.trim().split(/\s+/).length > 5;
    const leastIntervalMs = everyMs ?? (hasSeconds ? 1_000 : 60_000);
    return this.#clock.wallClock() - (next ?? 0) < Math.min(MAX_WAIT_MS, Math.max(QUIET_MS, leastIntervalMs / 8));
  }
}
