import type { Random } from "../../environment.ts";

/** Pauses between attempts: each about twice the last, up to a limit, with chance so that many clients do not march in step. */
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

  /** The next pause, ms: between half and all of first, 2 first, 4 first, ... */
  next(): number {
    const delayMs = Math.min(this.#maxMs, this.#initialMs * 2 ** Math.min(this.#failures, 30));
    this.#failures++;
    return delayMs * (0.5 + this.#random.uint32() / 2 ** 33);
  }

  /** Something worked. */
  reset(): void {
    this.#failures = 0;
  }
}
