/**
 * The one error class of the house, and the assertion that stays on in production.
 *
 * `status` is the gRPC code that etcd answers with for the same fault, so that the server maps nothing: a
 * `QuorateError` made anywhere below reaches a client as etcd would have said it.
 */

import type { ErrorCode } from "./error-codes.ts";

/** gRPC status codes by name (https://grpc.io/docs/guides/status-codes/). */
export const GrpcStatus = {
  ok: 0,
  cancelled: 1,
  unknown: 2,
  invalidArgument: 3,
  deadlineExceeded: 4,
  notFound: 5,
  alreadyExists: 6,
  permissionDenied: 7,
  resourceExhausted: 8,
  failedPrecondition: 9,
  aborted: 10,
  outOfRange: 11,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
  dataLoss: 15,
  unauthenticated: 16,
} as const;

export type GrpcStatus = (typeof GrpcStatus)[keyof typeof GrpcStatus];

/** Optional properties of a `QuorateError`. */
export interface QuorateErrorOptions {
  /** The underlying error. */
  readonly cause?: unknown;
  /** Whether retrying the same call may succeed. Default: true only for the status `unavailable`. */
  readonly retryable?: boolean;
}

/** An error that the caller can handle. Match on `code`, which is stable; `message` gives the value and the remedy. */
export class QuorateError extends Error {
  override readonly name = "QuorateError";
  /** A stable identifier, such as `KEY_NOT_PROVIDED`, `NO_LEADER` or `CONFIG`. */
  readonly code: ErrorCode;
  readonly status: GrpcStatus;
  readonly retryable: boolean;

  constructor(code: ErrorCode, status: GrpcStatus, message: string, options: QuorateErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.code = code;
    this.status = status;
    this.retryable = options.retryable ?? status === GrpcStatus.unavailable;
  }
}

/**
 * Use this instead of `instanceof Error`, which is false for errors of another realm. Jest runs code in a `vm` context,
 * where that includes the errors of Node's own modules, such as ENOENT.
 */
export function isError(value: unknown): value is Error {
  return value instanceof Error || /^\[object (Error|DOMException)\]$/.test(Object.prototype.toString.call(value));
}

/** An internal assertion failure. The member that raises it must stop, because its state can no longer be trusted. */
export class InvariantViolation extends Error {
  override readonly name = "InvariantViolation";
}

/**
 * States what must be true, in production too. A false condition ends the member.
 * Remote input is never checked with this: a bad peer must not be able to stop us.
 */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new InvariantViolation(message);
}

/** For the default branch of an exhaustive switch: a new variant fails to compile here. */
export function unreachable(value: never, description: string): never {
  throw new InvariantViolation(`unexpected ${description}: ${String(value)}`);
}
