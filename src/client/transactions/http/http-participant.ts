/**
 * The coordinator's client for a service that participates over HTTP. `participant-handler.ts` is the service's side.
 *
 *     attempt ──signed response──▶ final: return the result, or throw the service's error
 *        │ no response, or an unsigned 5xx, 408 or 429
 *        └──(backoff)──▶ another attempt with the same idempotency key, until the deadline
 *
 * Guarantees: a request is executed at most once, however often it is sent. A response is accepted only if the service
 * signed it for this request. This file must not depend on how a service handles its calls.
 */

import { isError, QuorateError } from "../../../errors.ts";
import { checkOptions, invalidArgument, required, type Spec } from "../../../shared/arguments/check.ts";
import { jsonValue } from "../../../shared/arguments/json.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { MAX_TIMER_MS } from "../../../shared/arguments/times.ts";
import type { CallOptions } from "../../connection/store.ts";
import { hasCode } from "../../context/operation-context.ts";
import { participantName } from "../names.ts";
import type {
  Branch,
  BranchStatus,
  Participant,
  PreparedVote,
  TransactionName,
  TransactionRecords,
} from "../participant.ts";
import { badResponse, notFound, tooLarge, unauthenticated, unavailable, unknownCommit } from "./errors.ts";
import { HttpRecords } from "./http-records.ts";
import { type HttpSecrets, type Signature, Signatures, validSecrets } from "./signature.ts";
import {
  decodeBody,
  encodeBody,
  errorFromResponse,
  HEADERS,
  IN_DOUBT_PATH,
  isTransactionName,
  MAX_BYTES,
  type Operation,
  pathOf,
  RECORDS_PATH,
  readBodyBytes,
  resultOfCall,
} from "./wire.ts";

/** Options of `httpParticipant`. */
export interface HttpParticipantOptions {
  /** Secrets shared with the service. The first one signs requests. */
  readonly secret: HttpSecrets;
  /** The `fetch` implementation; default: the global `fetch`. */
  readonly fetch?: (url: string, init: RequestInit) => Promise<Response>;
  /** Timeout in ms, including retries, for calls that do not set their own; default 30 s. */
  readonly timeoutMs?: number;
  /** Timeout of each attempt, in ms; default 10 s. */
  readonly attemptTimeoutMs?: number;
  /** Maximum size of a message body, in bytes; default 1 MiB. */
  readonly maxBytes?: number;
  /** Returns the time in Unix milliseconds; default: the system clock. */
  readonly now?: () => number;
}

const PARTICIPANT: Spec<HttpParticipantOptions> = {
  secret: required(validSecrets),
  fetch: is.callback,
  timeoutMs: is.positiveLimit,
  attemptTimeoutMs: is.positiveLimit,
  maxBytes: is.positiveLimit,
  now: is.callback,
};

/** Calls an HTTP service in a distributed transaction. Returned by `tx.on(service)`. */
export interface HttpHandle {
  /**
   * Runs an operation in the service as part of the transaction.
   * @param path the operation's name, defined by the service
   * @param body must be JSON-serializable
   * @returns the service's response, decoded from JSON and not validated
   */
  call<T = unknown>(path: string, body?: unknown, options?: CallOptions): Promise<T>;
}

const TIMEOUT_MS = 30_000;
const ATTEMPT_TIMEOUT_MS = 10_000;
const INITIAL_BACKOFF_MS = 50;
const MAX_BACKOFF_MS = 2_000;
const NO_ROUTE: ReadonlySet<number> = new Set([404, 405, 501]);

/** A successful response from the service. */
interface ServiceResponse {
  readonly body: Readonly<Record<string, unknown>>;
}

/** The parts of a request that stay the same across retries. */
interface ServiceRequest {
  readonly path: string;
  readonly idempotencyKey: string;
  readonly body: Uint8Array<ArrayBuffer>;
  /** The participant and operation for error messages, such as `stock: prepare`. */
  readonly description: string;
}

/**
 * Creates a transaction participant for an HTTP service that runs `participantHandler`.
 *
 * @param name must match the name of the service's own participant
 * @param url base URL of the service's handler
 * @throws QuorateError `INVALID_ARGUMENT`
 * @example
 * ```ts
 * const stock = httpParticipant("stock", "https://stock.internal/quorate", { secret: process.env.STOCK_SECRET });
 * await q.transaction(async (tx) => {
 *   await tx.on(stock).call("reserve", { item: "book", count: 1 });
 * });
 * ```
 */
export function httpParticipant(
  name: string,
  url: string | URL,
  options: HttpParticipantOptions,
): Participant<HttpHandle> {
  participantName(name, "httpParticipant", "name");
  options = checkOptions("httpParticipant", options, PARTICIPANT);
  return new HttpParticipant(name, url instanceof URL ? url.href : is.text(url, "httpParticipant", "url"), options);
}

class HttpParticipant implements Participant<HttpHandle> {
  readonly name: string;
  readonly records: TransactionRecords;
  readonly #url: string;
  readonly #signatures: Signatures;
  readonly #options: Required<Omit<HttpParticipantOptions, "secret">>;
  /** Errors that came from a response signed by the service. */
  readonly #serviceErrors = new WeakSet<Error>();

  constructor(name: string, url: string, { secret, ...options }: HttpParticipantOptions) {
    const { protocol, search, hash } = parseUrl(url);
    if (!["http:", "https:"].includes(protocol) || search !== "" || hash !== "") {
      throw invalidArgument(
        `invalid participant URL ${JSON.stringify(url)}: use an http or https URL without a query or fragment`,
      );
    }
    this.name = name;
    this.#url = url.replace(/\/+$/, "");
    this.#signatures = new Signatures(secret);
    this.#options = {
      fetch: options.fetch ?? ((to, init) => fetch(to, init)),
      timeoutMs: options.timeoutMs ?? TIMEOUT_MS,
      attemptTimeoutMs: options.attemptTimeoutMs ?? ATTEMPT_TIMEOUT_MS,
      maxBytes: options.maxBytes ?? MAX_BYTES,
      now: options.now ?? Date.now,
    };
    this.records = new HttpRecords(name, async (operation, content, call) => {
      const path = RECORDS_PATH + operation;
      const idempotencyKey = `records/${crypto.randomUUID()}`;
      return (
        await this.#sendWithRetries(
          { path, idempotencyKey, body: encodeBody(content), description: `${name}: ${path}` },
          call,
        )
      ).body;
    });
  }

  get handleMethods(): readonly string[] {
    return ["call"];
  }

  async begin(transaction: TransactionName, call: CallOptions): Promise<Branch<HttpHandle>> {
    await this.#sendOperation(transaction, "begin", call);
    let calls = 0;
    return {
      handle: {
        call: async <T>(path: string, body?: unknown, options: CallOptions = {}): Promise<T> => {
          is.string(path, "participant.call", "path");
          jsonValue(body ?? null, "participant.call", "body");
          options = checkOptions("participant.call", options, is.CALL);
          const key = `call/${++calls}`;
          const response = await this.#sendOperation(transaction, "call", options, key, { path, body: body ?? null });
          return resultOfCall(response.body, `${this.name}: the result of ${path}`) as T;
        },
      },
      prepare: (options) => this.#prepare(transaction, options),
      commitAlone: (options) => this.#commitAlone(transaction, options),
      rollback: async (options) => {
        // An unreachable service rolls the branch back itself after its idle timeout.
        await this.#sendOperation(transaction, "rollback", options).catch(() => undefined);
      },
    };
  }

  async commit(transaction: TransactionName, call: CallOptions): Promise<void> {
    await this.#sendOperation(transaction, "commit", call);
  }

  async abort(transaction: TransactionName, call: CallOptions): Promise<void> {
    await this.#sendOperation(transaction, "abort", call);
  }

  async status(transaction: TransactionName, call: CallOptions): Promise<BranchStatus> {
    const { status } = (await this.#sendOperation(transaction, "status", call)).body;
    if (status === "prepared" || status === "committed" || status === "aborted" || status === "unknown") return status;
    throw badResponse(this.name, `the invalid status ${JSON.stringify(status)}`);
  }

  async inDoubt(call: CallOptions): Promise<readonly TransactionName[]> {
    const idempotencyKey = `in-doubt/${crypto.randomUUID()}`;
    const request = {
      path: IN_DOUBT_PATH,
      idempotencyKey,
      body: encodeBody({}),
      description: `${this.name}: in-doubt`,
    };
    const { transactions } = (await this.#sendWithRetries(request, call)).body;
    if (!Array.isArray(transactions) || !transactions.every((name) => isTransactionName(name))) {
      throw badResponse(this.name, `the invalid transaction list ${JSON.stringify(transactions)}`);
    }
    return transactions;
  }

  async #prepare(transaction: TransactionName, call: CallOptions): Promise<PreparedVote> {
    const { vote } = (await this.#sendOperation(transaction, "prepare", call)).body;
    if (vote === "yes" || vote === "readOnly") return vote;
    throw badResponse(this.name, `the invalid vote ${JSON.stringify(vote)}`);
  }

  async #commitAlone(transaction: TransactionName, call: CallOptions): Promise<void> {
    let attempts = 0;
    try {
      await this.#sendOperation(transaction, "commit-alone", call, "commit-alone", {}, () => attempts++);
    } catch (error) {
      // Once a request has been sent, only the service's own error proves an abort. A timeout or a proxy's response
      // does not.
      const isRefused = this.#serviceErrors.has(error as Error) && !hasCode(error, "UNAVAILABLE", "UNAUTHENTICATED");
      // After a retry, BRANCH_OVER may mean that an earlier attempt committed the branch.
      if (attempts === 0 || (isRefused && !(hasCode(error, "BRANCH_OVER") && attempts > 1))) throw error;
      throw unknownCommit(`${this.name} (${transaction})`, error);
    }
  }

  #sendOperation(
    transaction: TransactionName,
    operation: Operation,
    call: CallOptions,
    key: string = operation,
    content: unknown = {},
    onAttempt?: () => void,
  ): Promise<ServiceResponse> {
    if (!isTransactionName(transaction)) {
      throw invalidArgument(`invalid transaction name ${JSON.stringify(transaction)}: use 1 to 60 of a-z, 0-9 and -`);
    }
    const body = encodeBody(content);
    const { maxBytes } = this.#options;
    if (body.length > maxBytes)
      throw invalidArgument(`a message to ${this.name} has ${body.length} bytes: send at most ${maxBytes}`);
    const idempotencyKey = `${transaction}/${key}`;
    const description = `${this.name}: ${operation} of ${transaction}`;
    return this.#sendWithRetries(
      { path: pathOf(transaction, operation), idempotencyKey, body, description },
      call,
      onAttempt,
    );
  }

  async #sendWithRetries(
    request: ServiceRequest,
    { signal, timeoutMs }: CallOptions,
    onAttempt?: () => void,
  ): Promise<ServiceResponse> {
    // Use the monotonic clock, because the wall clock used for signatures can jump.
    const startedAt = performance.now();
    const limitMs = timeoutMs ?? this.#options.timeoutMs;
    let waitedMs = 0;
    // A test's fake timers can stop that clock. The waits then still add up to the limit.
    const remainingMs = (): number => limitMs - Math.max(performance.now() - startedAt, waitedMs);
    let backoffMs = INITIAL_BACKOFF_MS;
    for (;;) {
      signal?.throwIfAborted();
      onAttempt?.();
      const outcome = await this.#attempt(request, Math.max(1, remainingMs()), signal);
      if ("body" in outcome) return outcome;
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
    const signed = { audience: this.name, path, timestamp, idempotencyKey, body };
    const signature = await this.#signatures.signRequest(signed);
    const timeoutSignal = AbortSignal.timeout(Math.ceil(Math.min(remainingMs, attemptTimeoutMs, MAX_TIMER_MS)));
    let response: Response;
    let bytes: Uint8Array;
    try {
      response = await this.#options.fetch(`${this.#url}${path}`, {
        method: "POST",
        redirect: "error",
        headers: {
          "content-type": "application/json",
          [HEADERS.timestamp]: String(timestamp),
          [HEADERS.idempotencyKey]: idempotencyKey,
          [HEADERS.timeoutMs]: String(Math.ceil(remainingMs)),
          [HEADERS.keyId]: signature.keyId,
          [HEADERS.signature]: signature.hex,
        },
        body,
        signal: signal === undefined ? timeoutSignal : AbortSignal.any([signal, timeoutSignal]),
      });
      bytes = await readBodyBytes(response, "RESPONSE", description, maxBytes);
    } catch (error) {
      if (error instanceof QuorateError) throw error;
      return { error: unavailable(`${description}: no response`, causeOf(error)), retryAfterMs: 0, final: false };
    }
    return await this.#interpretResponse(request, signature, response, bytes);
  }

  async #interpretResponse(
    { description, path }: ServiceRequest,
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
        const serviceError = errorFromResponse(description, status, body);
        this.#serviceErrors.add(serviceError);
        throw serviceError;
      }
      if (typeof body !== "object" || body === null) throw badResponse(this.name, "a body that is not a JSON object");
      return { body: body as Readonly<Record<string, unknown>> };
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

function parseUrl(url: string): URL {
  try {
    return new URL(url);
  } catch (error) {
    throw invalidArgument(
      `invalid URL ${JSON.stringify(url)} (${String(error)}): use a URL such as https://stock.internal/quorate`,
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
