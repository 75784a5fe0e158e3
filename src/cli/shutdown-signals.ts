/**
 * The signals that ask a program to end. The first asks for a clean stop; another, later, ends the process at once.
 *
 * One Ctrl-C may arrive twice: from the terminal, which tells every process in the foreground, and from a parent that
 * passes it on. So a signal right behind the first one says nothing new.
 */
import { exitCodeOfSignal } from "./failure.ts";

const DUPLICATE_WINDOW_MS = 500;

export class ShutdownSignals {
  #firstSignalAt: number | null = null;
  #handler: (signal: NodeJS.Signals) => void = () => undefined;

  constructor(signals: readonly NodeJS.Signals[]) {
    for (const signal of signals) process.on(signal, () => this.#onSignal(signal));
  }

  /** Sets what the first signal does, in place of what was set before. */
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
