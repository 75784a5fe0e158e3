/**
 * Sends the first part of a burst ahead of the rest, so that `AdaptiveLimit` can see a queue before the whole burst is in
 * it, in front of the next renewal. That costs a round trip, so only a burst to a near server is divided.
 */
import type { Sample } from "./latency-rise.ts";

const FIRST_PART = 32;
const NEAR_MS = 50;
/** The load of a burst doubles within this time. In a pause, a steady load grows more slowly. */
const BURST_MS = 100;
/** A queue shows within this time. */
const EVIDENCE_MS = 300;
const MAX_WAIT_MS = 1_000;
const MAX_WAIT_FRACTION = 1 / 6;

export class BurstGuard {
  /** When the rest of the current burst is sent. */
  endsAt: number = -Infinity;
  /** The work that the server has shown it can do in `MAX_WAIT_MS`. */
  #limit = FIRST_PART;
  #isNear = false;
  #wasLowAt = -Infinity;

  /** Call this for each new call. `load` is the work in flight. */
  arrived(load: number, budgetMs: number, now: number): void {
    if (load < this.#limit / 2) this.#wasLowAt = now;
    if (load < this.#limit) return;
    if (this.#isNear && now - this.#wasLowAt < BURST_MS) this.endsAt = now + MAX_WAIT_MS;
    this.#wasLowAt = -Infinity;
    const waitMs = MAX_WAIT_FRACTION * budgetMs;
    this.endsAt = Math.min(this.endsAt, waitMs < EVIDENCE_MS ? now : now + waitMs);
  }

  admits(load: number, now: number): boolean {
    return now >= this.endsAt || load < this.#limit;
  }

  responded({ load, latencyMs }: Sample): void {
    this.#isNear = latencyMs < NEAR_MS;
    this.#limit = Math.max(FIRST_PART, (load * MAX_WAIT_MS) / latencyMs);
    if (load >= FIRST_PART && latencyMs > EVIDENCE_MS) this.endsAt = -Infinity;
  }
}
