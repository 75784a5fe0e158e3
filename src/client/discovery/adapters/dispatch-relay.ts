/**
 * One request of undici on its way: what happens to its attempts, told to its handler as if there was only one.
 *
 *     handler:   started ─────────────────────────────▶ answered ─▶ data … ─▶ complete
 *                   ▲                                       ▲
 *     attempts:  started ─▶ failed │ started ─▶ failed │ started ─▶ answered       (nothing of the first two but "started")
 *
 * Handlers come in two forms: `onConnect`, `onHeaders`, … and, of undici 7 and later, `onRequestStart`, `onResponseStart`, …
 */

/** What a handler may have. Each part of undici gives what it has, and asks for what it needs. */
export type Handler = Readonly<Record<string, unknown>>;

type Callback = (...args: readonly unknown[]) => unknown;

/** What a handler of the newer form is given to steer its request. */
interface Controller {
  readonly paused?: boolean;
  readonly rawHeaders?: unknown;
  readonly rawTrailers?: unknown;
  abort(reason: unknown): void;
  pause?(): void;
  resume?(): void;
}

/** Names of what is told before an answer has come, at most once for all attempts. */
const START_CALLBACKS = new Set(["onConnect", "onRequestStart"]);
/** With these an answer has come: from here on there is no other attempt. */
const RESPONSE_CALLBACKS = new Set(["onHeaders", "onUpgrade", "onResponseStart", "onRequestUpgrade"]);
const ERROR_CALLBACKS = new Set(["onError", "onResponseError"]);
/** All that undici tells handlers. */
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

export class DispatchRelay {
  readonly #handler: Handler;
  readonly #abortController = new AbortController();
  #isStarted = false;
  /** The attempt whose events are told; older ones have nothing to say any more. */
  #attempt = 0;
  /** Steers the attempt that is under way. */
  #controller: Controller | null = null;
  #abortReason: unknown = undefined;

  constructor(handler: object) {
    this.#handler = handler as Handler;
  }

  /** Aborted when the one who asks has given up. */
  get signal(): AbortSignal {
    return this.#abortController.signal;
  }

  /** What the one who asks has given up with. */
  get abortReason(): unknown {
    return this.#abortReason;
  }

  /**
   * Makes an attempt. Resolves when it is answered: then the handler is told all else as it comes.
   * @param send sends the request, with what is to be told of it
   * @param signal ends the attempt
   */
  attempt(send: (handler: Handler) => void, signal: AbortSignal): Promise<void> {
    const attemptNumber = ++this.#attempt;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    let hasResponse = false;
    const onAbort = (): void => {
      if (attemptNumber === this.#attempt) this.#attempt++;
      this.#controller?.abort(signal.reason);
      reject(signal.reason);
    };
    const forward = (name: string, callback: Callback, args: readonly unknown[]): unknown => {
      if (START_CALLBACKS.has(name)) return this.#onStart(name, callback, args, attemptNumber);
      if (attemptNumber !== this.#attempt) return undefined;
      if (ERROR_CALLBACKS.has(name) && !hasResponse) return reject(args.at(-1));
      if (RESPONSE_CALLBACKS.has(name)) {
        hasResponse = true;
        signal.removeEventListener("abort", onAbort);
        resolve();
      }
      return callback(...this.#withProxyController(args));
    };
    const relayed: Record<string, Callback> = {};
    for (const name of ALL_CALLBACKS) {
      const callback = this.#getCallback(name);
      if (callback !== null) relayed[name] = (...args) => forward(name, callback, args);
    }
    signal.addEventListener("abort", onAbort, { once: true });
    send(relayed);
    return promise;
  }

  /** No attempt has succeeded. */
  fail(error: unknown): void {
    this.#attempt++;
    this.#getCallback("onResponseError")?.(this.#proxyController, error);
    if (this.#getCallback("onRequestStart") === null) this.#getCallback("onError")?.(error);
  }

  #getCallback(name: string): Callback | null {
    const callback = this.#handler[name];
    return typeof callback === "function" ? (callback as Callback).bind(this.#handler) : null;
  }

  #onStart(name: string, callback: Callback, args: readonly unknown[], attemptNumber: number): void {
    const [first, ...rest] = args;
    const controller: Controller =
      name === "onConnect" ? { abort: first as Controller["abort"] } : (first as Controller);
    // The one who asked has given up before there was anything to be aborted.
    if (attemptNumber !== this.#attempt || this.#abortController.signal.aborted)
      return controller.abort(this.#abortReason);
    this.#controller = controller;
    if (this.#isStarted) return;
    this.#isStarted = true;
    callback(name === "onConnect" ? (reason: unknown) => this.#abort(reason) : this.#proxyController, ...rest);
  }

  #abort(reason: unknown): void {
    this.#abortReason = reason;
    this.#abortController.abort(reason);
    this.#controller?.abort(reason);
  }

  /** Handlers see one controller, whichever attempt it steers. */
  #withProxyController(args: readonly unknown[]): readonly unknown[] {
    return args[0] === this.#controller ? [this.#proxyController, ...args.slice(1)] : args;
  }

  readonly #proxyController: Controller & { readonly aborted: boolean; readonly reason: unknown } = ((relay) => ({
    get paused() {
      return relay.#controller?.paused ?? false;
    },
    get aborted() {
      return relay.#abortController.signal.aborted;
    },
    get reason() {
      return relay.#abortReason ?? null;
    },
    get rawHeaders() {
      return relay.#controller?.rawHeaders;
    },
    get rawTrailers() {
      return relay.#controller?.rawTrailers;
    },
    abort: (reason: unknown) => relay.#abort(reason),
    pause: () => relay.#controller?.pause?.(),
    resume: () => relay.#controller?.resume?.(),
  }))(this);
}
