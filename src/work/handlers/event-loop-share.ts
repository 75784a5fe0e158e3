/**
 * Keeps a client's handlers from holding the event loop. Prefetched work starts without any I/O, so synchronous handlers
 * would otherwise run back to back, and the client could not renew its session.
 */
import type { Clock } from "../../environment.ts";

/** For how long handlers may start in one event-loop iteration. */
const MAX_HELD_MS = 50;

/** A clock represents a client. */
const shares = new WeakMap<Clock, EventLoopShare>();

/** Call it just before a handler. Returns a promise if the handler must wait for a later iteration. */
export function yieldIfHeld(clock: Clock): Promise<void> | undefined {
  let share = shares.get(clock);
  if (share === undefined) shares.set(clock, (share = new EventLoopShare(clock)));
  return share.enter();
}

class EventLoopShare {
  readonly #clock: Clock;
  /** When the first handler of this iteration started. */
  #heldSince: number | null = null;
  /** Oldest first. */
  readonly #waiting: (() => void)[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  enter(): Promise<void> | undefined {
    if (this.#hasTime()) return undefined;
    this.#clock.soon(this.#admit);
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  /** Each waiter has its own callback, so its handler has run before the next is admitted. */
  readonly #admit = (): void => {
    if (this.#hasTime()) this.#waiting.shift()?.();
    else this.#clock.soon(this.#admit);
  };

  #hasTime(): boolean {
    const now = this.#clock.now();
    if (this.#heldSince === null) {
      this.#heldSince = now;
      this.#clock.soon(this.#reset);
    }
    return now - this.#heldSince < MAX_HELD_MS;
  }

  readonly #reset = (): void => {
    this.#heldSince = null;
  };
}
