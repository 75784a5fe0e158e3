/**
 * Counts the in-flight calls that a transaction callback makes through its handles. The transaction's work ends when
 * the callback returns, so a call that was not awaited might run only partly, or not at all.
 */
import { transactionEnded } from "./errors.ts";

export class InFlightCalls {
  #count = 0;
  #hasEnded = false;

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  /**
   * Runs and counts a call.
   * @throws QuorateError `INVALID_ARGUMENT` if the callback has ended; otherwise the call's own error
   */
  async run<T>(call: () => Promise<T>): Promise<T> {
    if (this.#hasEnded) throw transactionEnded();
    this.#count += 1;
    try {
      return await call();
    } finally {
      this.#count -= 1;
    }
  }

  /** Rejects all further calls, and returns the number still in flight. */
  end(): number {
    this.#hasEnded = true;
    return this.#count;
  }
}
