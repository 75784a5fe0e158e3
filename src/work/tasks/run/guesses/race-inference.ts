/**
 * Infers what a handler waits for if it uses `Promise.race` or `Promise.any`. Released programs rely on this, so keep it,
 * but do not extend it: `task.race` needs none of it.
 *
 * The combinators of `Promise` call `then` with built-in functions that their members share: `race` both, `any` the first
 * and `all` the second. Once such a function has been called, the combinator waits for no other member.
 *
 * An async function or another promise in between hides all this, so a wait in it counts as awaited until it ends.
 * `late-work.ts` and `waits.ts` limit the consequences.
 */

/** More promise callbacks than an abort takes to reach the end of a handler. */
const REACTION_DEPTH = 100;

/** The shared functions that have been called, each with the membership in which it was passed. */
const called = new WeakMap<object, Membership>();

function isBuiltIn(callback: unknown): callback is object {
  if (typeof callback !== "function" || callback.name !== "") return false;
  return /^function ?\(\) ?\{\s*\[native code\]/.test(String(callback));
}

/** A call of `then` that a combinator may have made. */
export class Membership {
  readonly #onFulfilled: object;
  readonly #onRejected: object;

  private constructor(onFulfilled: object, onRejected: object) {
    this.#onFulfilled = onFulfilled;
    this.#onRejected = onRejected;
  }

  static of(onFulfilled: unknown, onRejected: unknown): Membership | null {
    return isBuiltIn(onFulfilled) && isBuiltIn(onRejected) ? new Membership(onFulfilled, onRejected) : null;
  }

  readonly recordFulfilment = (): void => void called.set(this.#onFulfilled, this);
  readonly recordRejection = (): void => void called.set(this.#onRejected, this);

  /** The same for all members of a `race` or an `any`. */
  get group(): object {
    return this.#onFulfilled;
  }

  /** Whether the combinator no longer waits for this member. */
  get isOver(): boolean {
    return called.has(this.#onFulfilled) || called.has(this.#onRejected);
  }

  /** Whether that is because `race` or `any` has a winner, and not because `all` has failed. */
  get isLost(): boolean {
    const rejected = called.get(this.#onRejected);
    return called.has(this.#onFulfilled) || (rejected !== undefined && rejected.#onFulfilled === this.#onFulfilled);
  }
}

/** Unlike `clock.soon`, it resolves before any timer or I/O event, which could be the end of the handler's work. */
export async function afterReactions(): Promise<void> {
  for (let n = 0; n < REACTION_DEPTH; n++) await Promise.resolve();
}
