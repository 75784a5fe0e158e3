/**
 * A `fetch` that routes by service name: `http://shop/cart` goes to an instance of the service "shop". The service name
 * must therefore be a valid host name.
 *
 * `call-policy.ts` decides what is retried. A call is complete when the response headers arrive; the application reads
 * the body.
 */

import { checkOptions, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { AFFINITY, type WithAffinity } from "../../placement/balance/affinity.ts";
import type { PlacementKey } from "../../placement/placement.ts";
import { isErrorStatus, PossiblyDelivered, StatusError } from "../registry/call-policy.ts";
import { type Attempt, CALLER, type CallerOptions } from "../registry/caller.ts";
import { connectionOf } from "../registry/connection-race.ts";
import type { ServiceDiscovery } from "../registry/discovery.ts";
import type { Instance } from "../registry/instance.ts";
import { headerName, registry } from "../registry/option-rules.ts";
import { Callers } from "./callers.ts";
import { hintAtDispatcher, withConnection } from "./fetch-dispatcher.ts";
import { isRouted, sendGlobally } from "./global-fetch.ts";
import { headerOf, isIdempotent, urlAt } from "./http-request.ts";
import { type Send, sendOnce } from "./send-once.ts";

/** A `fetch` function that treats host names as service names. Close it after use. */
export interface ServiceFetch extends AsyncDisposable {
  /** `init.key` is the key for the `consistentHash` policy. */
  (input: string | URL | Request, init?: RequestInit & { readonly key?: PlacementKey }): Promise<Response>;
  /** Stops watching the registry. */
  close(): Promise<void>;
}

/** Options for `serviceFetch`. Load balancing and retry settings apply to each service separately. */
export interface ServiceFetchOptions extends CallerOptions {
  /** The request header whose value is the key for the `consistentHash` policy. */
  readonly keyHeader?: string;
  /** The function that sends requests. Default: the global `fetch` at the time of each call. */
  readonly fetch?: (input: URL, init: RequestInit) => Promise<Response>;
}

const FETCH: Spec<ServiceFetchOptions> = { ...CALLER, fetch: is.callback, keyHeader: headerName };

/**
 * Creates a `fetch` function that sends `http://shop/…` to a healthy instance of the service `shop`.
 *
 * A request that was certainly not delivered is retried on another instance. An idempotent request (by its method or an
 * `Idempotency-Key` header) is also retried after a connection failure or status 502, 503 or 504. A request with a
 * streamed `body` option is never retried.
 *
 * As the `fetch` of an `httpParticipant`, it keeps each branch of a transaction on the instance that began it.
 *
 * With a custom `fetch`, `integrity` or `mode: "same-origin"`, it cannot see redirects, and retries a POST only if the
 * connection error names the instance, which undici's error for a tunnel does not. If an instance redirects to itself
 * and then stops listening, the POST is repeated. `redirect: "manual"` prevents that.
 *
 * @example
 * ```ts
 * await using call = serviceFetch(q.services, { policy: "peakEwma" });
 * const response = await call("http://shop/cart/42");
 * ```
 */
export function serviceFetch(services: ServiceDiscovery, options: ServiceFetchOptions = {}): ServiceFetch {
  registry(services, "serviceFetch", "services");
  options = checkOptions("serviceFetch", options, FETCH);
  const { fetch: custom, keyHeader, ...callerOptions } = options;
  const initialFetch = fetch;
  const callers = new Callers(services, callerOptions);

  async function call(input: string | URL | Request, init: Parameters<ServiceFetch>[1] = {}): Promise<Response> {
    const request = input instanceof Request ? input : null;
    const url = new URL(input instanceof Request ? input.url : input);
    if (isRouted(url)) return await initialFetch(input, init);
    const service = url.hostname;
    const isGlobal = custom === undefined || custom === fetch;
    const send: Send = custom ?? ((target, sent) => sendGlobally(service, target, sent));
    const method = (init.method ?? request?.method ?? "GET").toUpperCase();
    const headers = new Headers(init.headers ?? request?.headers);
    const key = init.key ?? headerOf(headers, keyHeader);
    const signal = init.signal ?? request?.signal ?? null;
    // Buffer the body of a `Request`, so that a retry can send it again.
    const body = init.body !== undefined ? init.body : request?.body ? await request.arrayBuffer() : null;
    // Strings, bytes, forms and URL parameters can be sent again, but streams cannot.
    const isStream = body !== null && typeof body === "object" && Symbol.asyncIterator in body;
    const idempotent = !isStream && isIdempotent(method, headers);
    const requestInit = { ...(request === null ? {} : { redirect: request.redirect }), ...init, method, headers, body };

    let lastResponse: Response | null = null;
    const attempt = async (instance: Instance, current: Attempt): Promise<Response> => {
      const attemptSignal = current.signal;
      // Cancelling rejects if the previous instance broke the connection, which is not this instance's failure.
      lastResponse?.body?.cancel().catch(() => undefined);
      lastResponse = null;
      const target = urlAt(instance, url);
      // `attemptSignal` is never aborted after the call returns, so only the application's signal can abort reading the
      // body.
      const signals = signal === null ? attemptSignal : AbortSignal.any([attemptSignal, signal]);
      // The application's function may have its own dispatcher, which ours would replace.
      const connection = isGlobal ? connectionOf(current, instance) : undefined;
      const sent = withConnection({ ...requestInit, signal: signals }, connection);
      const response = await (idempotent || isStream
        ? send(target, sent)
        : sendOnce({ send, isGlobal }, instance, target, sent));
      if (!isErrorStatus(response.status)) return response;
      lastResponse = response;
      throw new StatusError(response);
    };
    try {
      const attemptLimit = isStream ? { attempts: 1 } : {};
      return await callers.of(service).call(attempt, {
        idempotent,
        ...attemptLimit,
        ...(AFFINITY in init ? { [AFFINITY]: (init as WithAffinity)[AFFINITY] } : {}),
        ...(key === undefined ? {} : { key }),
        ...(signal === null ? {} : { signal }),
      });
    } catch (error) {
      if (error instanceof StatusError) return error.response as Response;
      // Like `fetch`, reject with the abort reason.
      if (signal?.aborted === true) throw signal.reason;
      const failure = error instanceof PossiblyDelivered ? error.cause : error;
      if (isGlobal && !("dispatcher" in init)) hintAtDispatcher(failure);
      throw failure;
    }
  }

  const close = (): Promise<void> => callers[Symbol.asyncDispose]();
  return Object.assign(call, { close, [Symbol.asyncDispose]: close });
}
