import type { RateLimit } from "./limits.ts";

/** What may be spent in a burst, and comes back with time. */
export class TokenBucket {
  readonly #limits: RateLimit;
  #tokens: number;
  #updatedAt: number;

  /** @param now milliseconds */
  constructor(limits: RateLimit, now: number) {
    this.#limits = limits;
    this.#tokens = limits.burst;
    this.#updatedAt = now;
  }

  /** Spends one. False: there was none left. */
  spend(now: number): boolean {
    const { burst, perSecond } = this.#limits;
    this.#tokens = Math.min(burst, this.#tokens + ((now - this.#updatedAt) / 1_000) * perSecond) - 1;
    this.#updatedAt = now;
    return this.#tokens >= 0;
  }
}
