/**
 * The promise of a step, which knows whether the handler still waits for it. A wait that was started but not awaited yet,
 * or that has lost a `Promise.race`, must neither suspend the task nor take a message.
 *
 * `await` reads a promise's `constructor`. The combinators of `Promise` do that too, and then call `then` with built-in
 * functions that their members share: `race` both, `any` the first and `all` the second. Once such a function has been
 * called, the combinator waits for no other member.
 *
 * An async function or another promise in between hides all this, so a wait in it counts as awaited until it ends.
 * `late-work.ts` and `waits.ts` limit the consequences.
 */

interface Callbacks {
  readonly onFulfilled: object;
  readonly onRejected: object;
}

/** A call of `then`. `shared` is set only if a combinator may have made it. */
interface Subscription {
  readonly shared: Callbacks | null;
  readonly derived: StepPromise<unknown>;
}

/** The shared functions that have been called, each with the pair in which it was passed. */
const called = new WeakMap<object, Callbacks>();

function isBuiltIn<F extends (value: never) => unknown>(callback: F | null | undefined): callback is F {
  return callback?.name === "" && /^function ?\(\) ?\{\s*\[native code\]/.test(String(callback));
}

export class StepPromise<T> extends Promise<T> {
  static {
    void Object.defineProperty(StepPromise.prototype, "constructor", {
      get(this: object): PromiseConstructor {
        if (#awaits in this && !this.#isSubscribing) {
          this.#awaits += 1;
          this.#onInterest();
        }
        return Promise;
      },
    });
  }

  #awaits = 0;
  #isSubscribing = false;
  readonly #subscriptions: Subscription[] = [];
  readonly #onInterest: () => void;
  readonly #resolvers: Pick<PromiseWithResolvers<unknown>, "resolve" | "reject">;

  /** @param onInterest called whenever the handler begins to wait for this promise */
  constructor(onInterest: () => void) {
    let resolvers!: Pick<PromiseWithResolvers<unknown>, "resolve" | "reject">;
    super((resolve, reject) => (resolvers = { resolve: (value) => resolve(value as T), reject }));
    this.#resolvers = resolvers;
    this.#onInterest = onInterest;
  }

  get isAwaited(): boolean {
    const isLive = ({ shared, derived }: Subscription): boolean =>
      (shared === null || !(called.has(shared.onFulfilled) || called.has(shared.onRejected))) &&
      (derived.isAwaited || !derived.wasAwaited);
    // A wait that is reused in a loop of races is live in its last subscription.
    return this.#awaits > 0 || this.#subscriptions.findLast(isLive) !== undefined;
  }

  /** Whether the handler has ever waited for this promise. */
  get wasAwaited(): boolean {
    return this.#awaits > 0 || this.#subscriptions.length > 0;
  }

  /** Whether only `Promise.race` or `Promise.any` has waited for it, and has settled. */
  get hasLost(): boolean {
    const isLost = ({ shared, derived }: Subscription): boolean =>
      derived.hasLost ||
      (shared !== null &&
        (called.has(shared.onFulfilled) || called.get(shared.onRejected)?.onFulfilled === shared.onFulfilled));
    return this.#awaits === 0 && this.wasAwaited && this.#subscriptions.every(isLost);
  }

  /** Whether an `await` or an unsettled combinator may be waiting for it, and not only callbacks. */
  get isJoined(): boolean {
    const isJoining = ({ shared, derived }: Subscription): boolean =>
      shared === null ? derived.isJoined : !(called.has(shared.onFulfilled) || called.has(shared.onRejected));
    return this.#awaits > 0 || this.#subscriptions.some(isJoining);
  }

  fulfil(value: unknown): void {
    this.#resolvers.resolve(value);
  }

  /** Rejects the promise of a step. The handler may await it only later, which must not crash the process. */
  fail(error: unknown): void {
    void this.#subscribe(undefined, () => undefined);
    this.#resolvers.reject(error);
  }

  // oxlint-disable-next-line unicorn/no-thenable -- this is a promise
  override then<Fulfilled = T, Rejected = never>(
    onFulfilled?: ((value: T) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((error: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    const derived = new StepPromise<Fulfilled | Rejected>(this.#onInterest);
    const shared = isBuiltIn(onFulfilled) && isBuiltIn(onRejected) ? { onFulfilled, onRejected } : null;
    if (shared !== null) {
      this.#awaits = Math.max(0, this.#awaits - 1);
      void this.#subscribe(
        () => called.set(shared.onFulfilled, shared),
        () => called.set(shared.onRejected, shared),
      );
    }
    this.#subscriptions.push({ shared, derived });
    this.#onInterest();
    this.#subscribe(onFulfilled, onRejected).then(derived.#resolvers.resolve, derived.#resolvers.reject);
    return derived;
  }

  #subscribe(
    onFulfilled: ((value: T) => unknown) | null | undefined,
    onRejected: ((error: unknown) => unknown) | null | undefined,
  ): Promise<unknown> {
    this.#isSubscribing = true;
    const derived = super.then(onFulfilled, onRejected);
    this.#isSubscribing = false;
    return derived;
  }
}
