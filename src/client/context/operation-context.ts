/**
 * How long a caller waits: until its signal, its time, or the end of something that it depends on. One `OperationContext` covers a
 * whole operation of many calls; whatever ends it first is what the operation is rejected with.
 *
 *     using wait = new Wait(store.clock, options);
 *     await wait.for(store.range(request, wait.call()));
 */

import type { Clock } from "../../environment.ts";
import type { ErrorCode } from "../../error-codes.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import * as is from "../../shared/arguments/rules.ts";
import { MAX_TIMER_MS } from "../../shared/arguments/times.ts";
import { storeErrors } from "../connection/errors.ts";
import type { CallOptions } from "../connection/store.ts";
import { Listeners } from "./listeners.ts";

/** Something that ends once, like a session. */
export interface EndSignal {
  /** Calls `handle` with the reason when it ends, at once if it has ended; the result takes that back. */
  onEnd(handle: (reason: QuorateError) => void): () => void;
}

export interface ContextOptions extends CallOptions {
  /** What is waited for, for people: `lock "invoice/42"`. */
  readonly what?: string | undefined;
  /** Makes `beforeBlocking` throw. */
  readonly nonBlocking?: boolean;
}

/** Bounds the requests of a single attempt. */
const ATTEMPT_MS = 5_000;

/** For operations that wait for other clients: `timeoutMs: 0` means "try once", and the attempt itself takes time. */
export function tryOnceIfZeroTimeout(options: ContextOptions = {}): ContextOptions {
  return options.timeoutMs === 0 ? { ...options, timeoutMs: ATTEMPT_MS, nonBlocking: true } : options;
}

export class OperationContext implements EndSignal, Disposable {
  readonly #clock: Clock;
  readonly #what: string;
  readonly #timeoutMs: number;
  readonly #deadline: number;
  /** This wait or the enclosing one, if it is non-blocking. */
  readonly #nonBlocking: OperationContext | null;
  readonly #undo: (() => void)[] = [];
  /** Told when it is over: who waits now. */
  readonly #waiting = new Listeners();
  /** Made when somebody asks for a signal: most who wait need none, and one costs as much as a small call. */
  #controller: AbortController | null = null;
  #end: QuorateError | null = null;

  /**
   * @param options the caller's
   * @param endings what it depends on beside
   * @throws QuorateError `INVALID_ARGUMENT` if the time is not a number of milliseconds
   */
  constructor(
    clock: Clock,
    { signal, timeoutMs, what, nonBlocking }: ContextOptions = {},
    ...endSignals: readonly EndSignal[]
  ) {
    this.#clock = clock;
    this.#what = what === undefined ? "" : `${what}: `;
    if (timeoutMs !== undefined) timeoutMs = is.timeout(timeoutMs, what ?? "call", "timeoutMs");
    const inherited = endSignals[0] instanceof OperationContext ? endSignals[0].#nonBlocking : null;
    this.#nonBlocking = nonBlocking === true ? this : inherited;
    this.#timeoutMs = timeoutMs ?? Number.POSITIVE_INFINITY;
    this.#deadline = timeoutMs === undefined ? this.#timeoutMs : clock.now() + timeoutMs;
    if (signal !== undefined) this.#follow(signal);
    for (const endSignal of endSignals) this.#undo.push(endSignal.onEnd((reason) => this.#finish(reason)));
    if (timeoutMs !== undefined) this.#expireIn(timeoutMs);
  }

  /** Aborted with a `QuorateError` when it is over. */
  get signal(): AbortSignal {
    if (this.#controller === null) {
      this.#controller = new AbortController();
      if (this.#end !== null) this.#controller.abort(this.#end);
    }
    return this.#controller.signal;
  }

  /** So that one wait can depend on another. */
  onEnd(handle: (reason: QuorateError) => void): () => void {
    if (this.#end === null) return this.#waiting.add(handle);
    handle(this.#end);
    return () => undefined;
  }

  get isDone(): boolean {
    return this.#end !== null || (this.#deadline !== Number.POSITIVE_INFINITY && this.#clock.now() >= this.#deadline);
  }

  /**
   * Options for one of the operation's calls, with what is left of its time.
   * @throws QuorateError what ended it: no store can be given a time that is over, whose timer has not run yet
   */
  callOptions(): CallOptions {
    if (this.#deadline === Number.POSITIVE_INFINITY) return { signal: this.signal };
    const leftMs = this.#deadline - this.#clock.now();
    if (leftMs <= 0) this.throwIfDone();
    return { signal: this.signal, timeoutMs: Math.min(leftMs, MAX_TIMER_MS) };
  }

  /** @throws QuorateError what ended it */
  throwIfDone(): void {
    if (this.#end !== null) throw this.#end;
    if (this.isDone) throw timeout(this.#what, this.#timeoutMs);
  }

  /** Call before waiting for another client. @throws QuorateError `TIMEOUT` if the caller asked for a single attempt */
  beforeBlocking(): void {
    const root = this.#nonBlocking;
    if (root === null) return;
    root.#finish(timeout(root.#what, 0));
    root.throwIfDone();
  }

  /** What `promise` gives, unless the wait is over before. A promise that is left alone may reject unheard. */
  race<T>(promise: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const forget = this.#waiting.add(reject);
      promise.then(
        (value) => {
          forget();
          resolve(value);
        },
        (error: unknown) => {
          forget();
          // A call that was given up says so in its own words.
          reject(this.#end ?? error);
        },
      );
      try {
        this.throwIfDone();
      } catch (error) {
        forget();
        reject(error);
      }
    });
  }

  /** As `for`, for a write. `TIMEOUT` and `ABORTED` mean "no effect", so once it is sent they become `OUTCOME_UNKNOWN`. */
  async raceWrite<T>(what: string, send: () => Promise<T>): Promise<T> {
    this.throwIfDone();
    const sent = send();
    try {
      return await this.race(sent);
    } catch (error) {
      if (!this.isDone || hasCode(error, "OUTCOME_UNKNOWN")) throw error;
      throw storeErrors.outcomeUnknown(what, error as Error);
    }
  }

  /** A pause within the operation: it keeps the process alive unless `background` is set. */
  sleep(ms: number, { background = false }: { readonly background?: boolean } = {}): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = this.#clock.after(ms, resolve, !background);
    return this.race(promise).finally(() => timer.cancel());
  }

  /** As `for`, where only something in the background can bring it about, which does not keep the process from ending. */
  raceKeepingAlive<T>(promise: Promise<T>): Promise<T> {
    const timer = this.#clock.after(MAX_TIMER_MS, () => undefined, true);
    return this.race(promise).finally(() => timer.cancel());
  }

  [Symbol.dispose](): void {
    for (const undo of this.#undo.splice(0)) undo();
  }

  #finish(reason: QuorateError): void {
    if (this.#end !== null) return;
    this.#end = reason;
    // The calls first: what they are rejected with then counts for nothing.
    this.#controller?.abort(reason);
    for (const giveUp of this.#waiting.take()) giveUp(reason);
  }

  #follow(signal: AbortSignal): void {
    const abort = (): void => this.#finish(reasonOf(this.#what, signal));
    if (signal.aborted) return abort();
    signal.addEventListener("abort", abort, { once: true });
    this.#undo.push(() => signal.removeEventListener("abort", abort));
  }

  #expireIn(ms: number): void {
    // Longer than a timer takes: in pieces.
    const timer = this.#clock.after(Math.min(ms, MAX_TIMER_MS), () => {
      const left = this.#deadline - this.#clock.now();
      if (left > 0) this.#expireIn(left);
      else this.#finish(timeout(this.#what, this.#timeoutMs));
    });
    this.#undo.push(() => timer.cancel());
  }
}

function reasonOf(what: string, signal: AbortSignal): QuorateError {
  if (signal.reason instanceof QuorateError) return signal.reason;
  return new QuorateError("ABORTED", GrpcStatus.cancelled, `${what}aborted by the caller's signal`, {
    cause: signal.reason,
  });
}

function timeout(what: string, timeoutMs: number): QuorateError {
  return new QuorateError(
    "TIMEOUT",
    GrpcStatus.deadlineExceeded,
    `${what}timed out after ${timeoutMs} ms: raise timeoutMs, or retry later`,
    { retryable: true },
  );
}

/** Whether an error says that the same call may succeed later, and had no effect now. */
export function isRetryable(error: unknown): boolean {
  return error instanceof QuorateError && error.retryable && error.code !== "OUTCOME_UNKNOWN";
}

export function hasCode(error: unknown, ...codes: readonly ErrorCode[]): boolean {
  return error instanceof QuorateError && codes.includes(error.code);
}
