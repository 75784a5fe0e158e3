/**
 * The promise of a step, which knows whether the handler still waits for it. A wait that was started but not awaited yet,
 * or that has lost a race, must neither suspend the task nor take a message. `await` shows by reading `constructor`.
 */
import { Membership } from "./race-inference.ts";

/** A call of `then`. */
interface Subscription {
  membership: Membership | null;
  readonly derived: StepPromise<unknown>;
  readonly catches: boolean;
}

let lastRank = 0;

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
  /** The step or race from which `then` has derived this promise, or else the promise itself. */
  #source: StepPromise<unknown> = this;
  /** Orders the sources by when they settled. Infinite until then. */
  #rank = Number.POSITIVE_INFINITY;
  readonly #rankListeners = new Set<() => void>();
  /** The undecided races of which it is a member. Null if it has never been in one. */
  #races: Set<StepPromise<unknown>> | null = null;
  /** The last race that it has decided. */
  #wonRace: StepPromise<unknown> | null = null;
  /** Set while this promise is an undecided race. */
  #members: readonly StepPromise<unknown>[] | null = null;
  /** The error of a step, if it has reached this promise. It fails the task unless it is handled, and so must not end the process. */
  #stepError: { readonly error: unknown } | null = null;

  /** Settles like the member whose step ends first, with the value that `resultOf` makes of that member's. */
  static first(
    members: readonly StepPromise<unknown>[],
    resultOf: (index: number, value: unknown) => unknown,
  ): StepPromise<unknown> {
    const race = new StepPromise<unknown>(() => {
      for (const member of members) member.#onInterest();
    });
    race.#members = members;
    const decide = (): void => {
      const winner = members.reduce((best, each) => (each.#source.#rank < best.#source.#rank ? each : best));
      if (winner.#source.#rank === Number.POSITIVE_INFINITY) return;
      for (const member of members) {
        member.#races?.delete(race);
        member.#source.#rankListeners.delete(decide);
      }
      race.#members = null;
      if (winner.#wonRace?.isHandled !== true) winner.#wonRace = race;
      race.#setRank(winner.#source.#rank);
      void winner.#subscribe(
        (value) => race.fulfil(resultOf(members.indexOf(winner), value)),
        (error) => (winner.#stepError === null ? race.fail(error) : race.failStep(error)),
      );
    };
    for (const member of members) {
      if (member.#races === null) void member.#subscribe(undefined, () => undefined);
      (member.#races ??= new Set()).add(race);
      member.#source.#rankListeners.add(decide);
    }
    decide();
    return race;
  }

  /** @param onInterest called whenever the handler begins to wait for this promise */
  constructor(onInterest: () => void) {
    let resolvers!: Pick<PromiseWithResolvers<unknown>, "resolve" | "reject">;
    super((resolve, reject) => (resolvers = { resolve: (value) => resolve(value as T), reject }));
    this.#resolvers = resolvers;
    this.#onInterest = onInterest;
  }

  get isAwaited(): boolean {
    const isLive = ({ membership, derived }: Subscription): boolean =>
      membership?.isOver !== true && (derived.isAwaited || !derived.wasAwaited);
    // A wait that is reused in a loop of races is live in its last subscription.
    return (
      this.#awaits > 0 || this.#isInRace((race) => race.isAwaited) || this.#subscriptions.findLast(isLive) !== undefined
    );
  }

  /** Whether the handler has ever waited for this promise. */
  get wasAwaited(): boolean {
    return this.#awaits > 0 || this.#subscriptions.length > 0 || this.#races !== null;
  }

  /** Whether a rejection reaches an `await`, a lost race or a callback that does not throw it again. */
  get isHandled(): boolean {
    return (
      this.#awaits > 0 ||
      (this.#wonRace?.isHandled ?? this.#races !== null) ||
      this.#subscriptions.some(({ catches, derived }) => (catches && derived.#stepError === null) || derived.isHandled)
    );
  }

  /** Whether only races have waited for it, and they are decided. */
  get hasLost(): boolean {
    return this.losesAfter(null);
  }

  /** Like `hasLost`, but a `task.race` counts as decided if one of its steps is in `ended`. */
  losesAfter(ended: WeakSet<StepPromise<unknown>> | null): boolean {
    const hasEnded = (promise: StepPromise<unknown>): boolean =>
      ended !== null && (ended.has(promise.#source) || promise.#source.#members?.some(hasEnded) === true);
    const isLost = ({ membership, derived }: Subscription): boolean =>
      derived.losesAfter(ended) || membership?.isLost === true;
    if (this.#awaits > 0 || this.#isInRace((race) => !hasEnded(race) && !race.losesAfter(ended))) return false;
    return this.wasAwaited && this.#subscriptions.every(isLost);
  }

  /** The `Membership.group` of each combinator that still waits for it. */
  get groups(): object[] {
    return this.#subscriptions.flatMap(({ membership, derived }) =>
      membership?.isOver === false ? [membership.group] : derived.groups,
    );
  }

  /** Whether an `await` or an unsettled combinator may be waiting for it, and not only callbacks. */
  get isJoined(): boolean {
    const isJoining = ({ membership, derived }: Subscription): boolean =>
      membership === null ? derived.isJoined : !membership.isOver;
    return this.#awaits > 0 || this.#isInRace(() => true) || this.#subscriptions.some(isJoining);
  }

  #isInRace(matches: (race: StepPromise<unknown>) => boolean): boolean {
    return this.#races !== null && [...this.#races].some(matches);
  }

  #setRank(rank: number): void {
    this.#rank = Math.min(this.#rank, rank);
    for (const listener of this.#rankListeners) listener();
  }

  /** Unlike `then`, this does not count as waiting for the promise. */
  whenSettled(listener: () => void): void {
    void this.#subscribe(listener, listener);
  }

  fulfil(value: unknown): void {
    this.#resolvers.resolve(value);
    this.#setRank(++lastRank);
  }

  /** Rejects the promise of a step. The handler may await it only later, which must not crash the process. */
  fail(error: unknown): void {
    void this.#subscribe(undefined, () => undefined);
    this.#resolvers.reject(error);
    this.#setRank(++lastRank);
  }

  /** Like `fail`, for an error that the run reports unless `isHandled`. */
  failStep(error: unknown): void {
    this.#stepError = { error };
    this.fail(error);
  }

  /** Its callbacks look like those of a combinator. */
  override finally(onFinally?: (() => void) | null): Promise<T> {
    const derived = super.finally(onFinally);
    const subscription = this.#subscriptions.at(-1);
    if (subscription !== undefined) subscription.membership = null;
    return derived;
  }

  // oxlint-disable-next-line unicorn/no-thenable -- this is a promise
  override then<Fulfilled = T, Rejected = never>(
    onFulfilled?: ((value: T) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((error: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    const derived = new StepPromise<Fulfilled | Rejected>(this.#onInterest);
    derived.#source = this.#source;
    const membership = Membership.of(onFulfilled, onRejected);
    if (membership !== null) {
      this.#awaits = Math.max(0, this.#awaits - 1);
      void this.#subscribe(membership.recordFulfilment, membership.recordRejection);
    }
    this.#subscriptions.push({ membership, derived, catches: typeof onRejected === "function" });
    this.#onInterest();
    this.#subscribe(onFulfilled, onRejected).then(derived.#resolvers.resolve, (error: unknown) => {
      if (this.#stepError !== null && Object.is(this.#stepError.error, error)) {
        derived.#stepError = this.#stepError;
        void derived.#subscribe(undefined, () => undefined);
      }
      derived.#resolvers.reject(error);
    });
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
