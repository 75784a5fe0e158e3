/**
 * A `fetch` that routes by service name: `http://shop/cart` goes to an instance of the service "shop". The service name
 * must therefore be a valid host name.
 *
 * A request that was certainly not delivered is retried on another instance. A request with an idempotent method (RFC
 * 9110, section 9.2.2) or an `Idempotency-Key` is also retried after a connection failure or status 502, 503 or 504. A
 * streamed body can be sent only once. A call is complete when the response headers arrive; the application reads the
 * body.
 */

import { checkOptions, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { CALLER, type CallerOptions } from "../registry/caller.ts";
import type { ServiceDiscovery } from "../registry/discovery.ts";
import { registry } from "../registry/option-rules.ts";
import { Callers } from "./callers.ts";
import { isIdempotent } from "./retryable.ts";

/** A `fetch` function that treats host names as service names. Close it after use. */
export interface ServiceFetch extends AsyncDisposable {
  (input: string | URL | Request, init?: RequestInit): Promise<Response>;
  /** Stops watching the registry. */
  close(): Promise<void>;
}

/** Options for `serviceFetch`. Load balancing and retry settings apply to each service separately. */
export interface ServiceFetchOptions extends CallerOptions {
  /** The function that sends requests. Default: the global `fetch`. */
  readonly fetch?: (input: URL, init: RequestInit) => Promise<Response>;
}

const FETCH: Spec<ServiceFetchOptions> = { ...CALLER, fetch: is.callback };

/** Statuses from a proxy or an instance that cannot serve the request. Another instance may succeed. */
const RETRYABLE_STATUSES = new Set([502, 503, 504]);

/** Wraps a response with a retryable status, so that the `Caller` treats the attempt as failed. */
class RetryableStatusError extends Error {
  readonly response: Response;

  constructor(response: Response) {
    super(`status ${response.status}`);
    this.response = response;
  }
}

/**
 * Creates a `fetch` function that sends `http://shop/…` to a healthy instance of the service `shop`.
 *
 * A request that was certainly not delivered is retried on another instance. An idempotent request (by its method or an
 * `Idempotency-Key` header) is also retried after a connection failure or status 502, 503 or 504. A request with a
 * streamed `body` option is never retried.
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
  const { fetch: send = fetch, ...callerOptions } = options;
  const callers = new Callers(services, callerOptions);

  async function call(input: string | URL | Request, init: RequestInit = {}): Promise<Response> {
    const request = input instanceof Request ? input : null;
    const url = new URL(input instanceof Request ? input.url : input);
    const service = url.hostname;
    const method = (init.method ?? request?.method ?? "GET").toUpperCase();
    const headers = new Headers(init.headers ?? request?.headers);
    const signal = init.signal ?? request?.signal ?? null;
    // Buffer the body of a `Request`, so that a retry can send it again.
    const body = init.body !== undefined ? init.body : request?.body ? await request.arrayBuffer() : null;
    // Strings, bytes, forms and URL parameters can be sent again, but streams cannot.
    const isStream = body !== null && typeof body === "object" && Symbol.asyncIterator in body;
    const idempotent = !isStream && isIdempotent(method, headers);
    const requestInit = { ...(request === null ? {} : { redirect: request.redirect }), ...init, method, headers, body };

    let lastResponse: Response | null = null;
    const attempt = async (
      { address, port }: { readonly address: string; readonly port: number },
      { signal: attemptSignal }: { readonly signal: AbortSignal },
    ): Promise<Response> => {
      await lastResponse?.body?.cancel();
      lastResponse = null;
      const target = new URL(url);
      target.hostname = address.includes(":") ? `[${address}]` : address;
      target.port = String(port);
      // `attemptSignal` is never aborted after the call returns, so only the application's signal can abort reading the
      // body.
      const signals = signal === null ? attemptSignal : AbortSignal.any([attemptSignal, signal]);
      const response = await send(target, { ...requestInit, signal: signals });
      if (!RETRYABLE_STATUSES.has(response.status)) return response;
      lastResponse = response;
      throw new RetryableStatusError(response);
    };
    try {
      const attemptLimit = isStream ? { attempts: 1 } : {};
      return await callers
        .of(service)
        .call(attempt, { idempotent, ...attemptLimit, ...(signal === null ? {} : { signal }) });
    } catch (error) {
      if (error instanceof RetryableStatusError) return error.response;
      // Like `fetch`, reject with the abort reason.
      if (signal?.aborted === true) throw signal.reason;
      throw error;
    }
  }

  const close = (): Promise<void> => callers[Symbol.asyncDispose]();
  return Object.assign(call, { close, [Symbol.asyncDispose]: close });
}
