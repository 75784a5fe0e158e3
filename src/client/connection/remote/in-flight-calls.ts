import type { Clock } from "../../../environment.ts";
import { MAX_TIMER_MS } from "../../../shared/arguments/times.ts";
import { PendingMap } from "../../../shared/collections/pending-map.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { storeErrors } from "../errors.ts";
import type { CallOptions } from "../store.ts";

/** Tracks the calls in flight on a connection, so that closing it cancels them. */
export class InFlightCalls {
  readonly #clock: Clock;
  readonly #onBusyChange: (isBusy: boolean) => void;
  readonly #calls = new PendingMap<OperationContext>();
  #nextId = 0;
  #holds = 0;
  /** Set by `close`. The reason is null if the application asked to close. */
  #closed: { readonly reason: Error | null } | null = null;

  /** @param onBusyChange called when the first call or hold begins, and when the last one ends */
  constructor(clock: Clock, onBusyChange: (isBusy: boolean) => void = () => undefined) {
    this.#clock = clock;
    this.#onBusyChange = onBusyChange;
  }

  get closed(): boolean {
    return this.#closed !== null;
  }

  /** @throws QuorateError `CLOSED` */
  assertOpen(description: string): void {
    if (this.#closed !== null) throw storeErrors.closed(description, this.#closed.reason);
  }

  /**
   * Returns the context of a new call. The caller must `release` it when the call has finished.
   * @param description names the call in error messages: `put "a"`
   * @param timeoutMs `Infinity` for no timeout
   * @throws QuorateError `CLOSED`, `ABORTED`, or `INVALID_ARGUMENT` if the timeout is out of range
   */
  begin(description: string, timeoutMs: number, { signal }: Pick<CallOptions, "signal"> = {}): OperationContext {
    this.assertOpen(description);
    const hasTimeout = timeoutMs !== Number.POSITIVE_INFINITY;
    if (hasTimeout && !(timeoutMs > 0 && timeoutMs <= MAX_TIMER_MS)) {
      throw storeErrors.invalidArgument(
        `${description}: timeoutMs is ${timeoutMs}: it must be above 0 and at most ${MAX_TIMER_MS}`,
      );
    }
    if (signal?.aborted === true) throw storeErrors.aborted(description, signal.reason);
    const id = this.#nextId++;
    const options: { label: string; signal?: AbortSignal; timeoutMs?: number } = { label: description };
    if (signal) options.signal = signal;
    if (hasTimeout) options.timeoutMs = timeoutMs;
    const ctx = OperationContext.forRequest(this.#clock, options, () => {
      this.#calls.delete(id);
      releaseHold();
    });
    this.#calls.set(id, ctx);
    const releaseHold = this.hold();
    return ctx;
  }

  /** Marks the connection as busy until the returned function is called. Call that function exactly once. */
  hold(): () => void {
    if (++this.#holds === 1) this.#onBusyChange(true);
    return () => {
      if (--this.#holds === 0) this.#onBusyChange(false);
    };
  }

  /** Cancels all calls in flight with `CLOSED`, and rejects new ones. */
  close(reason: Error | null): void {
    this.#closed ??= { reason };
    for (const ctx of this.#calls.values()) ctx.cancel(storeErrors.closed(ctx.what, this.#closed.reason));
  }
}
