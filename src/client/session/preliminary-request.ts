/**
 * A request that calls need before their own, such as a lease grant or a check of settings. It waits as they would.
 *
 *     attempt ─┬─ response, or a lasting error ─▶ all callers, in the order in which they came
 *        ▲     └─ outage ─▶ the callers that are not patient
 *        └── pause, while a patient caller is left
 *
 * Like a session's write, an attempt has the store's timeout, so that it leaves a silent connection. A caller that gives
 * up does not cancel it: on a slow store, calls with short timeouts would otherwise never get past it.
 */

import type { Scheduled } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { Backoff } from "../connection/backoff.ts";
import { isResponseLost } from "../connection/no-space.ts";
import type { Store } from "../connection/store.ts";
import { hasCode, isRetryable, type OperationContext } from "../context/operation-context.ts";

/** It also bounds how late the callers learn that the client was closed. */
const MAX_PAUSE_MS = 500;

interface Waiter<T> extends PromiseWithResolvers<T> {
  readonly isPatient: boolean;
  lastFailure?: Error;
}

/** Whether a request had no effect, because the store is unreachable, busy or without a leader. */
export function isOutage(error: unknown): boolean {
  if (!isRetryable(error)) return false;
  const { status, code } = error as QuorateError;
  return status === GrpcStatus.unavailable || status === GrpcStatus.deadlineExceeded || code === "TOO_MANY_REQUESTS";
}

/** `connect()` succeeds with any HTTP/2 server, so only a request can show that it serves something else. */
function isWrongAddress(error: unknown): boolean {
  return (
    error instanceof QuorateError && (error.message.endsWith("is not a gRPC server") || isWrongAddress(error.cause))
  );
}

export class PreliminaryRequest<T> {
  readonly #store: Store;
  readonly #send: () => Promise<T>;
  readonly #mayRepeat: (error: unknown) => boolean;
  readonly #backoff: Backoff;
  readonly #waiters = new Set<Waiter<T>>();
  #attempt: Promise<void> | null = null;
  #pause: Scheduled | null = null;

  /** @param mayRepeat by default, the request must be idempotent */
  constructor(
    store: Store,
    send: () => Promise<T>,
    mayRepeat: (error: unknown) => boolean = (error) => isOutage(error) || isResponseLost(error),
  ) {
    this.#store = store;
    this.#send = send;
    this.#mayRepeat = mayRepeat;
    this.#backoff = new Backoff(store.random, 10, MAX_PAUSE_MS);
  }

  /** The attempt in flight. It never rejects. */
  get attempt(): Promise<void> | null {
    return this.#attempt;
  }

  get isPending(): boolean {
    return this.#attempt !== null || this.#pause !== null;
  }

  /** Sends the request, unless it is pending. */
  start(): void {
    if (this.isPending) return;
    this.#attempt = this.#send().then(
      (value) => this.#succeeded(value),
      (error: Error) => this.#failed(error),
    );
  }

  /** Like `start`, and waits for the result until `ctx` ends. No result is kept for later callers. */
  async join(ctx: OperationContext): Promise<T> {
    this.start();
    const waiter: Waiter<T> = { ...Promise.withResolvers<T>(), isPatient: ctx.isPatient };
    this.#waiters.add(waiter);
    try {
      return await ctx.race(waiter.promise);
    } catch (error) {
      this.#waiters.delete(waiter);
      if (this.#waiters.size === 0) this.#endPause();
      const cause = waiter.lastFailure;
      if (cause === undefined || !hasCode(error, "TIMEOUT")) throw error;
      const { code, status, message } = error as QuorateError;
      throw new QuorateError(code, status, `${message} (last failure: ${cause.message})`, { cause, retryable: true });
    }
  }

  #succeeded(value: T): void {
    this.#attempt = null;
    this.#backoff.reset();
    for (const { resolve } of this.#waiters) resolve(value);
    this.#waiters.clear();
  }

  #failed(error: Error): void {
    this.#attempt = null;
    const mayRepeat = this.#mayRepeat(error) && !isWrongAddress(error);
    for (const waiter of this.#waiters) {
      if (waiter.isPatient && mayRepeat) {
        waiter.lastFailure = error;
        continue;
      }
      this.#waiters.delete(waiter);
      waiter.reject(error);
    }
    if (this.#waiters.size === 0) return;
    const repeat = (): void => {
      this.#pause = null;
      this.start();
    };
    this.#pause = this.#store.clock.after(this.#backoff.next(), repeat, true);
  }

  #endPause(): void {
    this.#pause?.cancel();
    this.#pause = null;
  }
}

/** Makes an idempotent `PreliminaryRequest` for a single call. */
export function patiently<T>(store: Store, ctx: OperationContext, send: () => Promise<T>): Promise<T> {
  // `ctx.callOptions()` can throw, and a repetition runs in a timer.
  return new PreliminaryRequest(store, async () => await send()).join(ctx);
}
