import type { EndSignal } from "../context/operation-context.ts";
import { closedTransactions } from "./errors.ts";

/** Ends all waiting when this is closed. */
export class Closing implements EndSignal {
  readonly #handlers = new Set<(reason: ReturnType<typeof closedTransactions>) => void>();
  closed = false;

  onEnd(handle: (reason: ReturnType<typeof closedTransactions>) => void): () => void {
    if (this.closed) handle(closedTransactions());
    else this.#handlers.add(handle);
    return () => void this.#handlers.delete(handle);
  }

  close(): void {
    this.closed = true;
    for (const handle of this.#handlers) handle(closedTransactions());
    this.#handlers.clear();
  }
}
