import type { Random } from "../../environment.ts";

/** Exponential backoff with an upper limit. Jitter keeps clients from retrying at the same time. */
export class Backoff {
  readonly #random: Random;
  readonly #initialMs: number;
  readonly #maxMs: number;
  #failures = 0;

  constructor(random: Random, initialMs = 10, maxMs = 1_000) {
    this.#random = random;
    this.#initialMs = initialMs;
    this.#maxMs = maxMs;
  }

  /**
   * Returns the next delay in ms: 50-100% of a value that starts at `initialMs` and doubles with each call, up to
   * `maxMs`.
   */
  next(): number {
    const delayMs = Math.min(this.#maxMs, this.#initialMs * 2 ** Math.min(this.#failures, 30));
    this.#failures++;
    return delayMs * (0.5 + this.#random.uint32() / 2 ** 33);
  }

  /** Resets the delay to its initial value. Call it after a success. */
  reset(): void {
    this.#failures = 0;
  }
}
