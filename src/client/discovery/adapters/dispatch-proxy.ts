/**
 * Forwards the events of one undici request to its handler, so that several attempts look like a single one.
 *
 *     handler:   started ────────────────────────────────────────▶ response ─▶ data … ─▶ complete
 *                   ▲                                                 ▲
 *     attempts:  started ─▶ failed │ started ─▶ failed │ started ─▶ response
 *
 * The handler sees only the first start event, and no errors from attempts that are retried. Both handler APIs are
 * supported: `onConnect`, `onHeaders`, … and, since undici 7, `onRequestStart`, `onResponseStart`, …
 */

import { isErrorStatus, StatusError } from "../registry/call-policy.ts";
import type { Attempt } from "../registry/caller.ts";
import { type Connection, overtaken } from "../registry/connection-race.ts";

/** An undici dispatch handler. The callbacks that it implements vary with the undici version and API. */
export type Handler = Readonly<Record<string, unknown>>;

type Callback = (...args: readonly unknown[]) => unknown;

/** The object that undici 7 and later pass to a handler to pause, resume or abort its request. */
interface Controller {
  readonly paused?: boolean;
  readonly rawHeaders?: unknown;
  readonly rawTrailers?: unknown;
  abort(reason: unknown): void;
  pause?(): void;
  resume?(): void;
}

/** Callbacks that signal the start of a request. The handler receives at most one across all attempts. */
const START_CALLBACKS = new Set(["onConnect", "onRequestStart"]);
/** Callbacks that signal the arrival of a response. Once the handler has seen one, the request is not retried. */
const RESPONSE_CALLBACKS = new Set(["onHeaders", "onUpgrade", "onResponseStart", "onRequestUpgrade"]);
const ERROR_CALLBACKS = new Set(["onError", "onResponseError"]);
/** All handler callbacks that undici invokes. */
const ALL_CALLBACKS = [
  ...START_CALLBACKS,
  ...RESPONSE_CALLBACKS,
  ...ERROR_CALLBACKS,
  "onResponseStarted",
  "onBodySent",
  "onRequestSent",
  "onData",
  "onComplete",
  "onResponseData",
  "onResponseEnd",
];

function controllerOf(startCallback: string, [first]: readonly unknown[]): Controller {
  return startCallback === "onConnect" ? { abort: first as Controller["abort"] } : (first as Controller);
}

export class DispatchProxy {
  readonly #handler: Handler;
  readonly #abortController = new AbortController();
  #isStarted = false;
  #hasResponse = false;
  /** The number of the current attempt, or 0. Events from other attempts are ignored. */
  #attempt = 0;
  /** The controller of the attempt in flight. */
  #controller: Controller | null = null;
  #abortReason: unknown = undefined;

  constructor(handler: object) {
    this.#handler = handler as Handler;
  }

  /** Aborted when the handler aborts the request. */
  get signal(): AbortSignal {
    return this.#abortController.signal;
  }

  /** The reason with which the handler aborted the request. */
  get abortReason(): unknown {
    return this.#abortReason;
  }

  /**
   * Makes one attempt. Resolves when the response starts to arrive; later events go straight to the handler.
   * @param send dispatches the request with the given handler
   * @param isRetried whether a response with an error status is discarded. The attempt rejects in either case.
   * @param connection if given, the attempt may be made on several instances at once, and only one of them is sent
   */
  attempt(
    send: (handler: Handler) => void,
    { number: attemptNumber, signal }: Attempt,
    isRetried: (error: StatusError) => boolean,
    connection: Connection | undefined,
  ): Promise<void> {
    signal.throwIfAborted();
    this.#attempt = attemptNumber;
    let hasResponse = false;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const abandon = (reason: unknown): void => {
      if (attemptNumber === this.#attempt) this.#attempt = 0;
      this.#controller?.abort(reason);
      reject(reason);
    };
    const onAbort = (): void => abandon(signal.reason);
    const forward = (name: string, callback: Callback, args: readonly unknown[]): unknown => {
      if (ERROR_CALLBACKS.has(name) && !hasResponse) return reject(args.at(-1));
      if (connection?.claim() === false)
        return START_CALLBACKS.has(name) ? controllerOf(name, args).abort(overtaken()) : undefined;
      if (START_CALLBACKS.has(name)) return this.#onStart(name, callback, args, attemptNumber);
      if (attemptNumber !== this.#attempt) return undefined;
      const status = RESPONSE_CALLBACKS.has(name) ? (args.find((arg) => typeof arg === "number") ?? 200) : 0;
      // An informational response, such as 103, precedes the final one.
      if (status >= 200 || name.endsWith("Upgrade")) {
        signal.removeEventListener("abort", onAbort);
        const failure = isErrorStatus(status) ? new StatusError({ status }) : null;
        if (failure !== null && isRetried(failure)) return abandon(failure);
        this.#hasResponse = true;
        hasResponse = true;
        if (failure === null) resolve();
        else reject(failure);
      }
      return callback(...this.#withProxyController(args));
    };
    const forwarded: Record<string, Callback> = {};
    for (const name of ALL_CALLBACKS) {
      const callback = this.#getCallback(name);
      if (callback !== null) forwarded[name] = (...args) => forward(name, callback, args);
    }
    signal.addEventListener("abort", onAbort, { once: true });
    connection?.waiting();
    send(forwarded);
    return promise;
  }

  /** Reports the final error to the handler, unless it has received a response. */
  fail(error: unknown): void {
    if (this.#hasResponse) return;
    this.#attempt = 0;
    this.#getCallback("onResponseError")?.(this.#proxyController, error);
    if (this.#getCallback("onRequestStart") === null) this.#getCallback("onError")?.(error);
  }

  #getCallback(name: string): Callback | null {
    const callback = this.#handler[name];
    return typeof callback === "function" ? (callback as Callback).bind(this.#handler) : null;
  }

  #onStart(name: string, callback: Callback, args: readonly unknown[], attemptNumber: number): void {
    const controller = controllerOf(name, args);
    // The attempt or the whole request was aborted before undici provided a controller, so abort it here.
    if (attemptNumber !== this.#attempt || this.#abortController.signal.aborted)
      return controller.abort(this.#abortReason);
    this.#controller = controller;
    if (this.#isStarted) return;
    this.#isStarted = true;
    callback(name === "onConnect" ? (reason: unknown) => this.#abort(reason) : this.#proxyController, ...args.slice(1));
  }

  #abort(reason: unknown): void {
    this.#abortReason = reason;
    this.#abortController.abort(reason);
    this.#controller?.abort(reason);
  }

  /** Replaces the attempt's controller in `args`, so that the handler sees the same controller for all attempts. */
  #withProxyController(args: readonly unknown[]): readonly unknown[] {
    return args[0] === this.#controller ? [this.#proxyController, ...args.slice(1)] : args;
  }

  readonly #proxyController: Controller & { readonly aborted: boolean; readonly reason: unknown } = ((proxy) => ({
    get paused() {
      return proxy.#controller?.paused ?? false;
    },
    get aborted() {
      return proxy.#abortController.signal.aborted;
    },
    get reason() {
      return proxy.#abortReason ?? null;
    },
    get rawHeaders() {
      return proxy.#controller?.rawHeaders;
    },
    get rawTrailers() {
      return proxy.#controller?.rawTrailers;
    },
    abort: (reason: unknown) => proxy.#abort(reason),
    pause: () => proxy.#controller?.pause?.(),
    resume: () => proxy.#controller?.resume?.(),
  }))(this);
}
