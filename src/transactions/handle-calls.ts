/**
 * Counts the in-flight calls that a transaction callback makes through its handles. The transaction's work ends when
 * the callback returns, so a call that was not awaited might run only partly, or not at all.
 */
import { callEnded, transactionEnded, workNotAwaited } from "./errors.ts";

export class InFlightCalls {
  protected readonly endedError: () => Error = transactionEnded;
  #count = 0;
  #hasEnded = false;
  #onIdle: (() => void) | null = null;

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  /**
   * Runs and counts a call.
   * @throws QuorateError `INVALID_ARGUMENT` if the callback has ended; otherwise the call's own error
   */
  async run<T>(call: () => Promise<T>): Promise<T> {
    if (this.#hasEnded) throw this.endedError();
    this.#count += 1;
    try {
      return await call();
    } finally {
      this.#count -= 1;
      if (this.#count === 0) this.#onIdle?.();
    }
  }

  /** Rejects all further calls, and returns the number still in flight. */
  end(): number {
    this.#hasEnded = true;
    return this.#count;
  }

  /** Rejects all further calls, and waits for those in flight. */
  async drain(): Promise<void> {
    if (this.end() === 0) return;
    await new Promise<void>((resolve) => {
      this.#onIdle = resolve;
    });
  }
}

/** The uses of a savepoint's handle, which belongs to one call of a service. */
export class SavepointCalls extends InFlightCalls {
  protected override readonly endedError: () => Error = callEnded;

  /** @throws QuorateError `INVALID_ARGUMENT` if calls are in flight */
  release(): void {
    const pending = this.end();
    if (pending > 0) throw workNotAwaited(pending);
  }
}
