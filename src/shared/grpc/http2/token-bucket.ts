import type { RateLimit } from "./limits.ts";

/** A token bucket: allows a burst of events, and refills at a constant rate. */
export class TokenBucket {
  readonly #limits: RateLimit;
  #tokens: number;
  #updatedAt: number;

  /** @param now the current time in milliseconds */
  constructor(limits: RateLimit, now: number) {
    this.#limits = limits;
    this.#tokens = limits.burst;
    this.#updatedAt = now;
  }

  /** Takes one token. Returns false if none was available; the token is then deducted from future refills. */
  spend(now: number): boolean {
    const { burst, perSecond } = this.#limits;
    this.#tokens = Math.min(burst, this.#tokens + ((now - this.#updatedAt) / 1_000) * perSecond) - 1;
    this.#updatedAt = now;
    return this.#tokens >= 0;
  }
}
