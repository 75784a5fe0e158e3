/**
 * The HTTP messages between a coordinator and a service. `docs/internals/http-protocol.md` specifies them for
 * implementations in other languages.
 *
 *     POST <url>/branches/<transaction>/<operation>      POST <url>/in-doubt      POST <url>/records/<operation>
 *     quorate-timestamp, quorate-idempotency-key, quorate-key, quorate-signature, quorate-timeout-ms
 *
 * Bodies are JSON objects. A signed response comes from the service itself, whatever its status. An unsigned response
 * comes from an intermediary, such as a proxy, or rejects a request that the service has not authenticated.
 */

import { withResult } from "../../client/codec/partial-result.ts";
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { ClassRegistry } from "../../shared/arguments/classes.ts";
import { describe } from "../../shared/arguments/describe.ts";
import { parseExact, parseWithBigInts } from "../../shared/arguments/json.ts";
import { resultNotStored } from "../../shared/arguments/result.ts";
import { CANNOT_BE_KEPT } from "../../shared/arguments/survey.ts";
import { serviceErrors } from "../branch-errors.ts";
import type { TransactionName } from "../participant.ts";
import { tooLarge } from "./errors.ts";

export const HEADERS = {
  timestamp: "quorate-timestamp",
  idempotencyKey: "quorate-idempotency-key",
  keyId: "quorate-key",
  signature: "quorate-signature",
  timeoutMs: "quorate-timeout-ms",
  /** On `begin`: the coordinator will repeat the branch token. It is a header because services may require an empty body. */
  branchTokens: "quorate-branch-tokens",
  /** On `begin`: the time until the whole transaction times out. `timeoutMs` may be that of one request. */
  transactionTimeoutMs: "quorate-transaction-timeout-ms",
} as const;

/** Operations on a transaction branch. */
const OPERATIONS = ["begin", "call", "prepare", "commit", "abort", "commit-alone", "rollback", "status"] as const;
export type Operation = (typeof OPERATIONS)[number];

/** Operations on three-phase commit records. */
const RECORD_OPERATIONS = ["ready", "read", "replace", "delete", "list"] as const;
export type RecordOperation = (typeof RECORD_OPERATIONS)[number];

export const RECORDS_PATH = "/records/";
export const IN_DOUBT_PATH = "/in-doubt";
/** Default size limit of a message. To use another limit, configure it on both sides. */
export const MAX_BYTES = 1_048_576;
/** What a branch token of 36 characters adds to a body. It does not count toward the size limit. */
export const TOKEN_BYTES = 53;
/** How many calls one request can name in `abandonedCalls`. */
export const MAX_ABANDONED_CALLS = 100;
const MAX_CALL_NUMBER = 999_999_999;
/** The most that `abandonedCalls` adds to a request. */
export const MAX_ABANDONED_BYTES: number = abandonedBytes(Array(MAX_ABANDONED_CALLS).fill(MAX_CALL_NUMBER));
/**
 * The default maximum difference, in ms and in either direction, between a request's timestamp and the service's clock.
 */
export const WINDOW_MS = 60_000;

const TRANSACTION = /^[a-z0-9-]{1,60}$/;

export function isTransactionName(name: unknown): name is TransactionName {
  return typeof name === "string" && TRANSACTION.test(name);
}

/** Returns the path of a branch operation, relative to the participant's URL. */
export function pathOf(transaction: TransactionName, operation: Operation): string {
  return `/branches/${transaction}/${operation}`;
}

/** Parses the path of a branch operation. Returns null if the path is not valid. */
export function parseOperationPath(
  path: string,
): { readonly transaction: TransactionName; readonly operation: Operation } | null {
  const [, transaction, operation] = /^\/branches\/([^/]+)\/([^/]+)$/.exec(path) ?? [];
  const known = OPERATIONS.find((candidate) => candidate === operation);
  return known !== undefined && isTransactionName(transaction) ? { transaction, operation: known } : null;
}

export function parseRecordOperationPath(path: string): RecordOperation | null {
  return RECORD_OPERATIONS.find((operation) => path === RECORDS_PATH + operation) ?? null;
}

/**
 * Returns what `abandonedCalls` adds to a request, which is more than `undoneCalls` can add to its response. It does not
 * count toward the size limit.
 */
export function abandonedBytes(numbers: readonly number[]): number {
  return numbers.length === 0 ? 0 : `,"abandonedCalls":[${numbers.join(",")}]`.length;
}

/** @throws QuorateError `INVALID_ARGUMENT` */
export function parseAbandonedCalls(numbers: unknown = []): readonly number[] {
  const isValid = (number: number): boolean => Number.isInteger(number) && number >= 1 && number <= MAX_CALL_NUMBER;
  if (Array.isArray(numbers) && numbers.length <= MAX_ABANDONED_CALLS && numbers.every(isValid)) return numbers;
  throw invalidArgument(
    `abandonedCalls is ${describe(numbers)}: expected an array of at most ${MAX_ABANDONED_CALLS} call numbers`,
  );
}

/**
 * Returns the result in the response to a call. Reading a part that the service could not send throws
 * `RESULT_NOT_STORED`. The call itself has done its work, so it succeeds even if no part was sent.
 */
export function resultOfCall({ body, notStored }: Readonly<Record<string, unknown>>, description: string): unknown {
  const { problem, fields } = Object(notStored) as Record<string, unknown>;
  if (typeof problem !== "string") return body;
  if (typeof body === "object" && body !== null && !Array.isArray(body)) {
    const omission = Array.isArray(fields) ? { problem, fields: fields.map(String) } : { problem };
    return withResult({}, "body", { value: body, notStored: omission }, { classes: new ClassRegistry(), description })
      .body;
  }
  const fail = (): never => {
    throw resultNotStored(description, { problem });
  };
  // Resolving a promise reads `then`.
  return new Proxy({}, { get: (_, name) => (name === "then" ? undefined : fail()), has: fail, ownKeys: fail });
}

/** The JSON body of an error response. */
export interface ErrorBody {
  readonly code: string;
  readonly message: string;
  readonly retryable: boolean;
  /** The error of the service's own database, if that needs an operator and has failed the request. */
  readonly databaseError?: string;
}

const STATUS_OF_CODE: Readonly<Record<string, number>> = {
  UNAUTHENTICATED: 401,
  NOT_FOUND: 404,
  BRANCH_OVER: 409,
  REQUEST_TOO_LARGE: 413,
  INVALID_ARGUMENT: 400,
};

/** Converts an error to the HTTP status and body of its response. */
export function errorResponse(error: unknown): { readonly status: number; readonly body: ErrorBody } {
  if (!(error instanceof QuorateError)) {
    const message = isError(error) ? error.message : String(error);
    return { status: 422, body: { code: "REFUSED", message, retryable: false } };
  }
  const { code, message, retryable } = error;
  return { status: STATUS_OF_CODE[code] ?? (retryable ? 503 : 422), body: { code, message, retryable } };
}

const GRPC_OF_STATUS: Readonly<Record<number, GrpcStatus>> = {
  400: GrpcStatus.invalidArgument,
  401: GrpcStatus.unauthenticated,
  404: GrpcStatus.notFound,
  409: GrpcStatus.failedPrecondition,
  503: GrpcStatus.unavailable,
};

/** Converts an error response to a `QuorateError`. `source` is the prefix of its message. */
export function errorFromResponse(source: string, status: number, body: unknown): QuorateError {
  const { code, message, retryable, databaseError } = Object(body) as Partial<ErrorBody>;
  const text = typeof message === "string" ? message : `HTTP status ${status}`;
  const error = new QuorateError(
    typeof code === "string" ? code : "REFUSED",
    GRPC_OF_STATUS[status] ?? GrpcStatus.aborted,
    `${source}: ${text}`,
    { retryable: retryable === true },
  );
  serviceErrors.set(error, {
    message: text,
    databaseError: typeof databaseError === "string" ? databaseError : undefined,
  });
  return error;
}

/** The parts of a request or a response that `readBodyBytes` needs. */
export interface HttpMessage {
  readonly headers: Pick<Headers, "get">;
  readonly body: Request["body"] | AsyncIterable<Uint8Array>;
}

/**
 * Reads a request or response body of at most `maxBytes`.
 * @throws QuorateError `REQUEST_TOO_LARGE`, `RESPONSE_TOO_LARGE`
 */
export async function readBodyBytes(
  { body, headers }: HttpMessage,
  direction: "REQUEST" | "RESPONSE",
  description: string,
  maxBytes: number,
): Promise<Uint8Array> {
  if (Number(headers.get("content-length") ?? 0) > maxBytes) {
    if (body !== null && "cancel" in body) await body.cancel();
    throw tooLarge(direction, description);
  }
  const chunks: Uint8Array[] = [];
  let size = 0;
  if (body !== null) {
    for await (const chunk of body as AsyncIterable<Uint8Array>) {
      size += chunk.length;
      if (size > maxBytes) throw tooLarge(direction, description);
      chunks.push(chunk);
    }
  }
  const bytes = new Uint8Array(size);
  let offset = 0;
  for (const chunk of chunks) {
    bytes.set(chunk, offset);
    offset += chunk.length;
  }
  return bytes;
}

const decoder = new TextDecoder("utf-8", { fatal: true });
const encoder = new TextEncoder();

export function encodeBody(value: unknown): Uint8Array<ArrayBuffer> {
  return encoder.encode(JSON.stringify(value ?? {}));
}

/**
 * Parses a JSON body, or returns undefined if it is not JSON. A number that would lose precision is an error in a
 * request, because no work has been done yet. In a response it makes its part of the result unreadable.
 */
export function decodeBody(bytes: Uint8Array, kind: "request" | "response" = "request"): unknown {
  try {
    return parseExact(decoder.decode(bytes));
  } catch (error) {
    if (!(error instanceof RangeError)) return undefined;
    if (kind === "request") throw invalidArgument(`in the body of a request, ${error.message}`);
    return omitInexact(decoder.decode(bytes), `has a number ${CANNOT_BE_KEPT} (${error.message})`);
  }
}

/** Parses a response as if the service had omitted the fields of its result that have an inexact number. */
function omitInexact(text: string, problem: string): unknown {
  const response = JSON.parse(text) as Record<string, unknown>;
  const { body } = parseWithBigInts(text) as Record<string, unknown>;
  if (!isInexact(body)) return response;
  if (typeof body !== "object" || Array.isArray(body)) return { ...response, body: null, notStored: { problem } };
  const entries = Object.entries(body ?? {});
  const inexact = entries.filter(([, value]) => isInexact(value)).map(([name]) => name);
  // If the service has omitted fields without listing them, every null field counts as omitted.
  const { fields } = Object(response["notStored"] ?? { fields: [] }) as Record<string, unknown>;
  return {
    ...response,
    body: Object.fromEntries(entries.map(([name, value]) => [name, isInexact(value) ? null : value])),
    notStored: { problem, fields: Array.isArray(fields) ? [...fields, ...inexact] : undefined },
  };
}

function isInexact(value: unknown): boolean {
  if (typeof value === "object" && value !== null) return Object.values(value).some(isInexact);
  return typeof value === "bigint" || (typeof value === "number" && !Number.isFinite(value));
}
