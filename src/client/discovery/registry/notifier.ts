/** A condition variable. A notification wakes all current waiters and is not remembered for later ones. */
export class Notifier {
  #next = Promise.withResolvers<void>();

  notifyAll(): void {
    const { resolve } = this.#next;
    this.#next = Promise.withResolvers();
    resolve();
  }

  /** Resolves on the next call to `notifyAll`. */
  get next(): Promise<void> {
    return this.#next.promise;
  }
}
