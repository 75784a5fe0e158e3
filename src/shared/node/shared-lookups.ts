/**
 * Lets a name lookup outlive the connection attempt that started it.
 *
 * A lookup cannot be cancelled, and libuv runs only a few at once: two by default. If every attempt started its own,
 * one name that times out would queue lookups faster than they end, and a lookup that is slower than an attempt's
 * timeout would never be used.
 */
import type { Clock } from "../../environment.ts";

/** A faster lookup fits into any attempt, so its result is not kept. */
const SLOW_MS = 250;
/** Covers the backoff between two attempts. */
const KEEP_MS = 5_000;

export class SharedLookups<T> {
  readonly #clock: Clock;
  readonly #results = new Map<string, Promise<T>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Calls `lookUp`, unless a lookup for `key` is in flight, or a slow one has just succeeded. */
  get(key: string, lookUp: () => Promise<T>): Promise<T> {
    const shared = this.#results.get(key);
    if (shared !== undefined) return shared;
    const startedAt = this.#clock.now();
    const result = lookUp();
    this.#results.set(key, result);
    const forget = (): void => void this.#results.delete(key);
    result.then(
      () => (this.#clock.now() - startedAt < SLOW_MS ? forget() : this.#clock.after(KEEP_MS, forget)),
      forget,
    );
    return result;
  }
}
