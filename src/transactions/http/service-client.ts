/**
 * Sends signed requests to a service that participates over HTTP.
 *
 *     attempt ──signed response──▶ final: return the result, or throw the service's error
 *        │ no response, or an unsigned 5xx, 408 or 429
 *        └──(backoff)──▶ another attempt with the same idempotency key, until the deadline
 *
 * Guarantees: a request is executed at most once, however often it is sent. A response is accepted only if the service
 * signed it for this request. This file must not depend on how a service handles its calls.
 */

import type { CallOptions } from "../../client/connection/store.ts";
import { AFFINITY, type Affinity } from "../../client/placement/balance/affinity.ts";
import { isError, QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { MAX_TIMER_MS } from "../../shared/arguments/times.ts";
import { attemptSignal } from "./attempt-signal.ts";
import { badResponse, notFound, tooLarge, unauthenticated, unavailable } from "./errors.ts";
import type { Signature, Signatures } from "./signature.ts";
import { decodeBody, errorFromResponse, HEADERS, RECORDS_PATH, readBodyBytes, TOKEN_BYTES } from "./wire.ts";

const INITIAL_BACKOFF_MS = 50;
const MAX_BACKOFF_MS = 2_000;
const NO_ROUTE: ReadonlySet<number> = new Set([404, 405, 501]);

export type Fields = Readonly<Record<string, unknown>>;

/** A successful response from the service. */
interface ServiceResponse {
  readonly body: Fields;
}

/** The parts of a request that stay the same across retries. */
export interface ServiceRequest {
  readonly path: string;
  readonly idempotencyKey: string;
  readonly body: Uint8Array<ArrayBuffer>;
  /** The participant and operation for error messages, such as `stock: prepare`. */
  readonly description: string;
  /** Called for each attempt. */
  readonly headers?: () => Readonly<Record<string, string>>;
  readonly affinity?: Affinity | undefined;
  /** What the protocol's own fields may add to the response, besides the branch token. */
  readonly extraBytes?: number;
  readonly onAttempt?: () => void;
  /** Receives the body of an error that the service has signed. */
  readonly onRefusal?: (body: Fields) => void;
}

interface ClientOptions {
  readonly fetch: (url: string, init: RequestInit) => Promise<Response>;
  readonly timeoutMs: number;
  readonly attemptTimeoutMs: number;
  readonly maxBytes: number;
  readonly now: () => number;
}

export class ServiceClient {
  readonly #name: string;
  readonly #url: string;
  readonly #signatures: Signatures;
  readonly #options: ClientOptions;

  constructor(name: string, url: string, signatures: Signatures, options: ClientOptions) {
    const { protocol = "", search, hash } = URL.parse(url) ?? {};
    if (!["http:", "https:"].includes(protocol) || search !== "" || hash !== "") {
      throw invalidArgument(
        `invalid URL for the participant ${JSON.stringify(name)}: use an http or https URL without a query or fragment, such as https://stock.internal/quorate`,
      );
    }
    this.#name = name;
    this.#url = url.replace(/\/+$/, "");
    this.#signatures = signatures;
    this.#options = options;
  }

  async send(request: ServiceRequest, { signal, timeoutMs }: CallOptions): Promise<Fields> {
    // Use the monotonic clock, because the wall clock used for signatures can jump.
    const startedAt = performance.now();
    const limitMs = timeoutMs ?? this.#options.timeoutMs;
    let waitedMs = 0;
    // A test's fake timers can stop that clock. The waits then still add up to the limit.
    const remainingMs = (): number => limitMs - Math.max(performance.now() - startedAt, waitedMs);
    let backoffMs = INITIAL_BACKOFF_MS;
    for (;;) {
      signal?.throwIfAborted();
      request.onAttempt?.();
      const outcome = await this.#attempt(request, Math.max(1, remainingMs()), signal);
      if ("body" in outcome) return outcome.body;
      signal?.throwIfAborted();
      const waitMs = Math.max(outcome.retryAfterMs, backoffMs * (0.5 + Math.random() / 2));
      if (outcome.final || waitMs >= remainingMs()) throw outcome.error;
      await sleep(waitMs, signal);
      waitedMs += waitMs;
      backoffMs = Math.min(2 * backoffMs, MAX_BACKOFF_MS);
    }
  }

  /**
   * Sends the request once. Returns the response, or a failure with retry advice.
   * @throws QuorateError the service's own error, or an error for an invalid response
   */
  async #attempt(
    request: ServiceRequest,
    remainingMs: number,
    signal: AbortSignal | undefined,
  ): Promise<
    ServiceResponse | { readonly error: QuorateError; readonly retryAfterMs: number; readonly final: boolean }
  > {
    const { path, idempotencyKey, body, description } = request;
    const { attemptTimeoutMs, maxBytes, now } = this.#options;
    const timestamp = now();
    const signed = { audience: this.#name, path, timestamp, idempotencyKey, body };
    const signature = await this.#signatures.signRequest(signed);
    const attempt = attemptSignal(Math.ceil(Math.min(remainingMs, attemptTimeoutMs, MAX_TIMER_MS)), signal);
    let response: Response;
    let bytes: Uint8Array;
    try {
      response = await this.#options.fetch(`${this.#url}${path}`, {
        method: "POST",
        redirect: "error",
        headers: {
          ...request.headers?.(),
          "content-type": "application/json",
          [HEADERS.timestamp]: String(timestamp),
          [HEADERS.idempotencyKey]: idempotencyKey,
          [HEADERS.timeoutMs]: String(Math.ceil(remainingMs)),
          [HEADERS.keyId]: signature.keyId,
          [HEADERS.signature]: signature.hex,
        },
        body,
        ...(request.affinity === undefined ? {} : { [AFFINITY]: request.affinity }),
        signal: attempt.signal,
      });
      bytes = await readBodyBytes(
        response,
        "RESPONSE",
        description,
        maxBytes + TOKEN_BYTES + (request.extraBytes ?? 0),
      );
    } catch (error) {
      if (error instanceof QuorateError) throw error;
      return { error: unavailable(`${description}: no response`, causeOf(error)), retryAfterMs: 0, final: false };
    } finally {
      attempt.release();
    }
    return await this.#interpretResponse(request, signature, response, bytes);
  }

  async #interpretResponse(
    { description, path, onRefusal }: ServiceRequest,
    { keyId, hex }: Signature,
    { status, headers }: Response,
    bytes: Uint8Array,
  ): Promise<
    ServiceResponse | { readonly error: QuorateError; readonly retryAfterMs: number; readonly final: boolean }
  > {
    // The record routes are optional, and a web framework rejects an unknown route without signing the response.
    if (path.startsWith(RECORDS_PATH) && NO_ROUTE.has(status)) throw notFound(description);
    const claimed = headers.get(HEADERS.signature);
    const signedResponse = { requestSignature: hex, status, body: bytes };
    const body = decodeBody(bytes, "response");
    if (claimed !== null && (await this.#signatures.verifyResponse({ keyId, hex: claimed }, signedResponse))) {
      if (status !== 200) {
        onRefusal?.(Object(body) as Fields);
        throw errorFromResponse(description, status, body);
      }
      if (typeof body !== "object" || body === null) throw badResponse(this.#name, "a body that is not a JSON object");
      return { body: body as Fields };
    }
    // The response has no valid signature, so it may come from a proxy whose service is down, or from another server.
    const isTransient = status >= 500 || status === 408 || status === 429;
    const retryAfterMs = Math.min(1_000 * Number(headers.get("retry-after") ?? 0) || 0, MAX_BACKOFF_MS);
    if (isTransient) return { error: unavailable(description, `HTTP status ${status}`), retryAfterMs, final: false };
    return { error: this.#unsignedResponseError(description, keyId, status, body), retryAfterMs: 0, final: true };
  }

  /**
   * Returns the error for an unsigned response. The service cannot sign the 401 for an unknown secret, or the 413 for a
   * request that it has not read completely.
   */
  #unsignedResponseError(description: string, keyId: string, status: number, body: unknown): QuorateError {
    if (status === 401) return errorFromResponse(description, status, body);
    if (status === 413) return tooLarge("REQUEST", description);
    return unauthenticated(
      `${description}: the response (HTTP status ${status}) is not signed with the secret ${keyId}`,
    );
  }
}

/** Unwraps the underlying error of a generic "fetch failed". */
function causeOf(error: unknown): unknown {
  return isError(error) && isError(error.cause) ? error.cause : error;
}

/** Captured so that fake timers that a test installs later do not stop retries. `nodeClock` would tie this file to Node. */
const { setTimeout, clearTimeout } = globalThis;

function sleep(ms: number, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve, reject) => {
    const stop = (): void => {
      clearTimeout(timer);
      reject(signal?.reason);
    };
    const timer = setTimeout(() => {
      signal?.removeEventListener("abort", stop);
      resolve();
    }, ms);
    signal?.addEventListener("abort", stop, { once: true });
  });
}
