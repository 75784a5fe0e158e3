/**
 * The calls of one branch that the coordinator has abandoned: it reported an error to the application, but has no response
 * from the branch. Such a call may have run, or may still arrive. The branch's later requests name it, until the service
 * has said whether it is undone.
 */

import type { Fields } from "./service-client.ts";
import { MAX_ABANDONED_CALLS } from "./wire.ts";

export class AbandonedCalls {
  /** Zero for a service that has not offered to undo calls, because it may reject an unknown field. */
  readonly #capacity: number;
  /** The paths of the calls that requests name, by number. */
  readonly #pending = new Map<number, string>();
  /** The path of a call that no request names any more, and that may have stayed in the branch. */
  #remaining: string | undefined;

  constructor(undoesCalls: boolean) {
    this.#capacity = undoesCalls ? MAX_ABANDONED_CALLS : 0;
  }

  /** The calls that the next request names. */
  get numbers(): readonly number[] {
    return [...this.#pending.keys()];
  }

  /** The path of a call whose undo is not confirmed, if there is one. */
  get unconfirmed(): string | undefined {
    return this.#remaining ?? this.#pending.values().next().value;
  }

  add(number: number, path: string): void {
    this.#pending.set(number, path);
    if (this.#pending.size > this.#capacity) this.settle(this.numbers.slice(0, 1), {});
  }

  /** Takes the successful response to a request that named `numbers`. */
  settle(numbers: readonly number[], { undoneCalls }: Fields): void {
    for (const number of numbers) {
      const isUndone = Array.isArray(undoneCalls) && undoneCalls.includes(number);
      if (!isUndone) this.#remaining ??= this.#pending.get(number);
      this.#pending.delete(number);
    }
  }
}
