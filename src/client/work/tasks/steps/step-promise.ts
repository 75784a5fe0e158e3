/**
 * The promise of a step, which knows whether the handler still waits for it. A wait that was started but not awaited yet,
 * or that has lost a `Promise.race`, must neither suspend the task nor take a message.
 *
 * `await` reads a promise's `constructor`. The combinators of `Promise` do that too, and then call `then` with anonymous
 * functions that all their members share. Once such a function has been called, the combinator waits for no other member.
 */

/** A call of `then`. The functions are set only if a combinator may have passed them. */
interface Subscription {
  readonly shared: { readonly onFulfilled: object; readonly onRejected: object } | null;
  readonly derived: StepPromise<unknown>;
}

const called = new WeakSet<object>();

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
    return (
      this.#awaits > 0 ||
      this.#subscriptions.some(
        ({ shared, derived }) =>
          (shared === null || !(called.has(shared.onFulfilled) || called.has(shared.onRejected))) &&
          (derived.isAwaited || !derived.wasAwaited),
      )
    );
  }

  /** Whether the handler has ever waited for this promise. */
  get wasAwaited(): boolean {
    return this.#awaits > 0 || this.#subscriptions.length > 0;
  }

  fulfil(value: unknown): void {
    for (const { shared } of this.#subscriptions) if (shared !== null) called.add(shared.onFulfilled);
    this.#resolvers.resolve(value);
  }

  /** Rejects the promise of a step. The handler may await it only later, which must not crash the process. */
  fail(error: unknown): void {
    void this.#subscribe(undefined, () => undefined);
    this.#reject(error);
  }

  // oxlint-disable-next-line unicorn/no-thenable -- this is a promise
  override then<Fulfilled = T, Rejected = never>(
    onFulfilled?: ((value: T) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((error: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    const derived = new StepPromise<Fulfilled | Rejected>(this.#onInterest);
    const shared = onFulfilled?.name === "" && onRejected?.name === "" ? { onFulfilled, onRejected } : null;
    if (shared !== null) this.#awaits = Math.max(0, this.#awaits - 1);
    this.#subscriptions.push({ shared, derived });
    this.#onInterest();
    this.#subscribe(onFulfilled, onRejected).then(
      (value) => derived.fulfil(value),
      (error: unknown) => derived.#reject(error),
    );
    return derived;
  }

  #reject(error: unknown): void {
    for (const { shared } of this.#subscriptions) if (shared !== null) called.add(shared.onRejected);
    this.#resolvers.reject(error);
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
