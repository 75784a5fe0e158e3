/** The signals that request termination. */
const SIGNALS: readonly NodeJS.Signals[] = ["SIGINT", "SIGTERM", "SIGHUP"];

/** Exposes the first termination signal that this process receives as an `AbortSignal`. */
export class Interrupt implements Disposable {
  readonly #controller = new AbortController();
  #first: NodeJS.Signals | null = null;
  readonly #onSignal = (signal: NodeJS.Signals): void => {
    this.#first ??= signal;
    this.#controller.abort(new Error(`interrupted by ${signal}`));
  };

  constructor() {
    for (const signal of SIGNALS) process.on(signal, this.#onSignal);
  }

  /** The first signal received, or null if there has been none. */
  get first(): NodeJS.Signals | null {
    return this.#first;
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  [Symbol.dispose](): void {
    for (const signal of SIGNALS) process.off(signal, this.#onSignal);
  }
}
