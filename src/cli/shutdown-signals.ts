/**
 * The signals that ask a program to end. The first asks for a clean stop; another, later, ends the process at once.
 *
 * One Ctrl-C may arrive twice: from the terminal, which tells every process in the foreground, and from a parent that
 * passes it on. So a signal right behind the first one says nothing new.
 */
import { exitCodeOfSignal } from "./failure.ts";

const ECHO_MS = 500;

export class SignalGate {
  #first: number | null = null;
  #handle: (signal: NodeJS.Signals) => void = () => undefined;

  constructor(signals: readonly NodeJS.Signals[]) {
    for (const signal of signals) process.on(signal, () => this.#arrived(signal));
  }

  /** Sets what the first signal does, in place of what was set before. */
  onFirst(handle: (signal: NodeJS.Signals) => void): void {
    this.#handle = handle;
  }

  #arrived(signal: NodeJS.Signals): void {
    const now = performance.now();
    if (this.#first === null) {
      this.#first = now;
      this.#handle(signal);
    } else if (now - this.#first > ECHO_MS) {
      process.exit(exitCodeOfSignal(signal));
    }
  }
}
