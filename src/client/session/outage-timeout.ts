/** The option `outageTimeoutMs`. Unlike a deadline, it never ends a long call that the store is serving. */
import type { Scheduled } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { Store } from "../connection/store.ts";
import type { OperationContext } from "../context/operation-context.ts";

const MAX_INTERVAL_MS = 500;

/**
 * A store can know better than its state: a proxy keeps the connection to a dead store open, and a full store is stalled
 * but responds.
 */
export function isInOutage(store: Store & { readonly isInOutage?: boolean }): boolean {
  return store.isInOutage ?? store.state.is !== "connected";
}

export class OutageTimeout {
  readonly #timeoutMs: number;
  readonly #store: Store;
  /** How long each call has seen the current outage. It counts checks, so a pause of the process adds nothing. */
  readonly #waitedMs = new Map<OperationContext, number>();
  readonly #intervalMs: number;
  #timer: Scheduled | null = null;

  constructor(store: Store, timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.#store = store;
    this.#intervalMs = Math.min(MAX_INTERVAL_MS, Math.ceil(timeoutMs / 4));
  }

  add(ctx: OperationContext): void {
    this.#waitedMs.set(ctx, 0);
    this.#schedule();
  }

  delete(ctx: OperationContext): void {
    this.#waitedMs.delete(ctx);
  }

  #schedule(): void {
    if (this.#timer === null) this.#timer = this.#store.clock.after(this.#intervalMs, () => this.#check());
  }

  #check(): void {
    this.#timer = null;
    const { state } = this.#store;
    const isOutage = isInOutage(this.#store);
    for (const [ctx, waitedMs] of this.#waitedMs) {
      if (!isOutage) this.#waitedMs.set(ctx, 0);
      else if (waitedMs < this.#timeoutMs) this.#waitedMs.set(ctx, waitedMs + this.#intervalMs);
      else {
        const problem = state.is === "leaderless" ? "has had no leader" : "has been unreachable";
        const message = `${ctx.what} timed out, because the store ${problem} for ${this.#timeoutMs} ms: to wait longer, pass timeoutMs or raise the client's outageTimeoutMs`;
        this.delete(ctx);
        ctx.cancel(new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, message, { retryable: true }));
      }
    }
    if (this.#waitedMs.size > 0) this.#schedule();
  }
}
