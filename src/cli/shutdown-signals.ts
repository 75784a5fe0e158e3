/**
 * Handles shutdown signals. The first signal starts a graceful shutdown; a later one exits the process immediately.
 *
 * One Ctrl-C may arrive twice: from the terminal, which signals the whole foreground process group, and from a parent
 * that forwards it. A signal that closely follows the first is therefore ignored.
 */
import { exitCodeOfSignal } from "./failure.ts";

const DUPLICATE_WINDOW_MS = 500;

export class ShutdownSignals {
  #firstSignalAt: number | null = null;
  #handler: (signal: NodeJS.Signals) => void = () => undefined;

  constructor(signals: readonly NodeJS.Signals[]) {
    for (const signal of signals) process.on(signal, () => this.#onSignal(signal));
  }

  /** Sets the handler for the first signal, replacing any previous handler. */
  onFirst(handler: (signal: NodeJS.Signals) => void): void {
    this.#handler = handler;
  }

  #onSignal(signal: NodeJS.Signals): void {
    const now = performance.now();
    if (this.#firstSignalAt === null) {
      this.#firstSignalAt = now;
      this.#handler(signal);
    } else if (now - this.#firstSignalAt > DUPLICATE_WINDOW_MS) {
      process.exit(exitCodeOfSignal(signal));
    }
  }
}
