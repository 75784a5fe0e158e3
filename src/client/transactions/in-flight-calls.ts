/**
 * Calls that a transaction's work makes with its handles. The work has ended when its function has: what it did not wait
 * for would be done in part, or not at all.
 */
import { transactionEnded } from "./errors.ts";

export class InFlightCalls {
  #count = 0;
  #hasEnded = false;

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  /** @throws QuorateError `INVALID_ARGUMENT` when the work has ended, or what the call throws */
  async run<T>(call: () => Promise<T>): Promise<T> {
    if (this.#hasEnded) throw transactionEnded();
    this.#count += 1;
    try {
      return await call();
    } finally {
      this.#count -= 1;
    }
  }

  /** No more from now on. Returns how many were not waited for. */
  end(): number {
    this.#hasEnded = true;
    return this.#count;
  }
}
