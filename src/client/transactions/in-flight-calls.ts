/**
 * Calls that a transaction's work makes with its handles. The work has ended when its function has: what it did not wait
 * for would be done in part, or not at all.
 */
import { transactionOver } from "./errors.ts";

export class WorkCalls {
  #underWay = 0;
  #over = false;

  get over(): boolean {
    return this.#over;
  }

  /** @throws QuorateError `INVALID_ARGUMENT` when the work has ended, or what the call throws */
  async run<T>(call: () => Promise<T>): Promise<T> {
    if (this.#over) throw transactionOver();
    this.#underWay += 1;
    try {
      return await call();
    } finally {
      this.#underWay -= 1;
    }
  }

  /** No more from now on. Returns how many were not waited for. */
  end(): number {
    this.#over = true;
    return this.#underWay;
  }
}
