/**
 * Decides when watchers of a popular key get their next response. One instance serves all streams of a member.
 *
 * For a client, a separate response costs several times as much as one more event in a response. A watcher that was
 * just sent a response therefore waits for an interval proportional to the event's fan-out, and the events of that
 * interval share one response. A watcher that has been idle, or that shares its events with few others, is never
 * delayed.
 *
 * Waiting gains nothing if the writer itself waits for the watchers. Pacing is therefore suspended, with exponential
 * backoff, when successive delays merge no events.
 */
import type { Clock, Scheduled } from "../../../environment.ts";

const INTERVAL_MS_PER_WATCHER = 0.05;
/** The minimum pacing interval. A shorter delay would not justify the cost of a timer. */
const MIN_INTERVAL_MS = 1.5;
const MAX_INTERVAL_MS = 200;
/**
 * A watcher counts as idle after this many pacing intervals without a response. That time is longer than a saturated
 * client needs to handle one unmerged event.
 */
const IDLE_INTERVALS = 3;
const MAX_SUSPENDED_INTERVALS = 127;

export class WatchPacer {
  readonly #clock: Clock;
  readonly #msPerWatcher: number;
  #waiting = new Set<() => void>();
  #timer: Scheduled | null = null;
  #dueAt = Number.POSITIVE_INFINITY;
  #hasMerged = false;
  #suspendedUntil = Number.NEGATIVE_INFINITY;
  /** The length of the next suspension, in intervals. */
  #backoff = 0;

  constructor(clock: Clock, msPerWatcher: number = INTERVAL_MS_PER_WATCHER) {
    this.#clock = clock;
    this.#msPerWatcher = msPerWatcher;
  }

  appliesTo(fanOut: number): boolean {
    return fanOut * this.#msPerWatcher >= MIN_INTERVAL_MS;
  }

  /** Returns whether a watcher's response should wait. If so, `flush` is called when it is due, or earlier. */
  tryDelay(fanOut: number, lastSentAt: number, now: number, flush: () => void): boolean {
    const intervalMs = Math.min(MAX_INTERVAL_MS, fanOut * this.#msPerWatcher);
    const dueAt = now + intervalMs;
    if (now - lastSentAt >= IDLE_INTERVALS * intervalMs || now < this.#suspendedUntil) return false;
    this.#waiting.add(flush);
    // Reschedule the timer only if the new due time is more than 1 ms earlier, because timers have a resolution of 1
    // ms.
    if (dueAt < this.#dueAt - 1) {
      this.#timer?.cancel();
      this.#dueAt = dueAt;
      this.#timer = this.#clock.after(intervalMs, () => this.#release(intervalMs));
    }
    return true;
  }

  /** Records that a delay allowed events to be merged, which saved a response. */
  recordMerge(): void {
    this.#hasMerged = true;
  }

  #release(intervalMs: number): void {
    if (this.#hasMerged) {
      this.#backoff = 0;
    } else {
      this.#suspendedUntil = this.#clock.now() + this.#backoff * intervalMs;
      this.#backoff = Math.min(MAX_SUSPENDED_INTERVALS, 2 * this.#backoff + 1);
    }
    this.#hasMerged = false;
    this.#timer = null;
    this.#dueAt = Number.POSITIVE_INFINITY;
    const waiting = this.#waiting;
    this.#waiting = new Set();
    for (const flush of waiting) flush();
  }
}
