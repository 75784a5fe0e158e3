/**
 * `fetch` by the name of a service: `http://shop/cart` goes to an instance of the service "shop", whose name has
 * to be one that a host can have.
 *
 * Made elsewhere when it fails: what certainly did not arrive; and, of methods that may be made twice (RFC 9110, section
 * 9.2.2) or requests with an `Idempotency-Key`, also what broke on the way or was answered with 502, 503 or 504. A body
 * that is a stream can be sent once only. An answer counts as there when its head is; its body is the program's.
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

/** From a proxy or an instance that cannot answer; another may. */
const RETRYABLE_STATUSES = new Set([502, 503, 504]);

/** An answer that says that another instance should be asked. */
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
    // Read once, so that it can be sent again.
    const body = init.body !== undefined ? init.body : request?.body ? await request.arrayBuffer() : null;
    // Texts, bytes, forms and parameters are whole.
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
      // Nothing aborts `over` once the call is over: for the body, which comes later, only the program's signal counts.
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
      // As `fetch` has it: the reason that the program gave.
      if (signal?.aborted === true) throw signal.reason;
      throw error;
    }
  }

  const close = (): Promise<void> => callers[Symbol.asyncDispose]();
  return Object.assign(call, { close, [Symbol.asyncDispose]: close });
}
