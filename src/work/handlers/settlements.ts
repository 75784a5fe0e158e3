/** Counts the outcomes that a worker or processor is still committing. Its next handler does not wait for them. */
export class Settlements {
  readonly #finished = Promise.withResolvers<void>();
  readonly #onError: (error: unknown) => void;
  /** Includes one until `finish` is called. */
  #pending = 1;

  /** @param consumer is closed when a settlement fails, unless the error `isExpected` */
  constructor(consumer: { close(): Promise<void> }, isExpected: (error: unknown) => boolean = () => false) {
    this.#finished.promise.catch(() => undefined);
    this.#onError = (error) => {
      if (isExpected(error)) return this.#onDone();
      this.#finished.reject(error);
      void consumer.close();
    };
  }

  add(settlement: Promise<void>): void {
    this.#pending++;
    settlement.then(this.#onDone, this.#onError);
  }

  /** Resolves when all are committed, and rejects with the first error. */
  finish(): Promise<void> {
    this.#onDone();
    return this.#finished.promise;
  }

  readonly #onDone = (): void => {
    if (--this.#pending === 0) this.#finished.resolve();
  };
}
