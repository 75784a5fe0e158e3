/**
 * Keeps a client's calls with a cost from starving in races for the count, which a distant client always loses.
 *
 *     new call ──loses races──▶ joins the queue ──▶ the other clients use up their passes, and queue behind it ──▶ counts
 *
 * Calls without a cost and `tryAcquire()` never queue. A waiter that keeps losing to those leaves the queue for a while,
 * because it would block the waiters behind it and gain nothing.
 */

import type { Clock } from "../../../environment.ts";

/**
 * How often a client's new calls may pass the same oldest waiter. Free capacity is not enough for a waiter that loses
 * every race, or that has a lower limit.
 */
const MAX_PASSES = 8;
/** New calls join the queue after this many lost races. */
const RACES_BEFORE_JOINING = 6;
/** The first waiter leaves the queue after losing this many races to calls that never queue. */
const RACES_BEFORE_LEAVING = 8;
/** After that, lost races are no reason to join for this long. */
const STAY_OUT_MS = 30_000;

export class Contention {
  readonly #clock: Clock;
  #passedTicket = 0;
  #passes = 0;
  #staysOutUntil = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  mayPass(oldestTicket: number): boolean {
    return oldestTicket !== this.#passedTicket || this.#passes < MAX_PASSES;
  }

  passed(oldestTicket: number): void {
    this.#passes = oldestTicket === this.#passedTicket ? this.#passes + 1 : 1;
    this.#passedTicket = oldestTicket;
  }

  shouldJoin(lostRaces: number): boolean {
    return lostRaces >= RACES_BEFORE_JOINING && this.#clock.now() >= this.#staysOutUntil;
  }

  /** Returns whether the first waiter must leave the queue, and if so begins its time outside. */
  decideToLeave(lostToUnordered: number): boolean {
    if (lostToUnordered < RACES_BEFORE_LEAVING) return false;
    this.#staysOutUntil = this.#clock.now() + STAY_OUT_MS;
    return true;
  }
}
