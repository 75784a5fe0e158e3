/**
 * The library's error classes, and assertions that stay enabled in production.
 *
 * `QuorateError.status` is the gRPC status that etcd returns for the same failure. The server therefore needs no error
 * mapping: an error from any layer reaches the client with etcd's status.
 */

import type { BuiltInErrorCode, ErrorCode } from "./error-codes.ts";

/**
 * Makes `instanceof` on `type` also accept instances of the same class in another copy of the library. A bundler can
 * include one copy for each entry point, and an application can share one client between them. Call it in the class's
 * static block. A subclass that does not call it keeps the ordinary check. Code that relies on it must not use the
 * instance's private members.
 * @param name identifies the class in every copy, also after minification
 */
export function matchAcrossCopies(type: { readonly prototype: object }, name: string): void {
  const brand = Symbol.for(`quorate.class.${name}`);
  Object.defineProperty(type.prototype, brand, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: typeof type, value: unknown): boolean {
      if (typeof value !== "object" || value === null) return false;
      if (this !== type) return Object.prototype.isPrototypeOf.call(this.prototype, value);
      return brand in Object(Object.getPrototypeOf(value));
    },
  });
}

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

/** The holder of a lock, permit or leadership. */
export interface LockHolder {
  /** The holder's label, or the value that a leader published. */
  readonly label: string;
  /** The fencing token, or 0 if the holder uses the backend's own client library and has no token. */
  readonly fence: bigint;
}

/** Optional properties of a `QuorateError`. */
export interface QuorateErrorOptions {
  /** The underlying error. */
  readonly cause?: unknown;
  /** Whether retrying the same call may succeed. Default: true only for the status `unavailable`. */
  readonly retryable?: boolean;
  /** See `QuorateError.holder`. */
  readonly holder?: LockHolder;
}

/** An error that the caller can handle. Match on `code`, which is stable; `message` gives the value and the remedy. */
export class QuorateError extends Error {
  static {
    matchAcrossCopies(this, "QuorateError");
  }

  override readonly name = "QuorateError";
  /** A stable identifier, such as `KEY_NOT_PROVIDED`, `NO_LEADER` or `CONFIG`. */
  readonly code: ErrorCode;
  readonly status: GrpcStatus;
  readonly retryable: boolean;
  /**
   * On the `TIMEOUT` of `acquire`, `run` or `campaign`: the holder, or the oldest one if there are several. Absent if
   * the server did not name one in time. Not enumerable, because `JSON.stringify` rejects its `bigint`.
   *
   * A leader is named by its value. Reading the holder delays the error by at most 250 ms, or 1 s with `timeoutMs: 0`.
   * Calls that time out within 100 ms of each other share a read.
   */
  declare readonly holder?: LockHolder;
  /** On an error that has ended the wait of a task type's `run`, such as `TIMEOUT`: the ID of the task, which continues. */
  declare readonly taskId?: string;

  constructor(code: ErrorCode, status: GrpcStatus, message: string, options: QuorateErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.code = code;
    this.status = status;
    this.retryable = options.retryable ?? status === GrpcStatus.unavailable;
    if (options.holder !== undefined) Object.defineProperty(this, "holder", { value: options.holder });
  }
}

/**
 * Whether `error` is a `QuorateError` with one of these codes. It narrows the type, and a misspelled code does not
 * compile. It does not look at the error's `cause`. `REFUSED` is the code of an error that an HTTP service has thrown.
 *
 * @example
 * ```ts
 * if (hasCode(error, "TRANSACTION_ABORTED") && hasCode(error.cause, "CONFLICT", "TIMEOUT")) retryLater();
 * ```
 */
export function hasCode<Code extends BuiltInErrorCode | "REFUSED">(
  error: unknown,
  ...codes: readonly [Code, ...Code[]]
): error is QuorateError & { readonly code: Code } {
  return error instanceof QuorateError && codes.includes(error.code as Code);
}

/**
 * Whether `value` is an error. Use this instead of `instanceof Error`, which is false for errors from another
 * JavaScript realm. Under Jest, which runs code in a `vm` context, that includes errors from Node's own modules, such
 * as ENOENT.
 */
export function isError(value: unknown): value is Error {
  // First, because the copy of a step's error takes any `instanceof` for the handler's test of its class.
  return (
    errorCopies.has(value as object) ||
    value instanceof Error ||
    /^\[object (Error|DOMException)\]$/.test(Object.prototype.toString.call(value))
  );
}

/** An internal assertion failure. The member that raises it must stop, because its state can no longer be trusted. */
export class InvariantViolation extends Error {
  static {
    matchAcrossCopies(this, "InvariantViolation");
  }

  override readonly name = "InvariantViolation";
}

/**
 * Asserts an invariant, in production too. A violation stops the member. Never use it to validate remote input, because
 * a faulty peer must not be able to stop a member.
 */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new InvariantViolation(message);
}

/**
 * Throws an `InvariantViolation`. Call it in the default branch of an exhaustive switch, so that an unhandled variant
 * fails to compile.
 */
export function unreachable(value: never, description: string): never {
  throw new InvariantViolation(`unexpected ${description}: ${String(value)}`);
}

/** The errors that were made from stored steps. */
export const errorCopies: WeakSet<object> = new WeakSet();

/** The first inner errors of each copy that has lost its list. Reading the copy's `errors` fails the task. */
export const shortenedErrors: WeakMap<object, unknown> = new WeakMap();

/** Returns `errors` of a thrown value, for the library's own use. A getter or a proxy may throw. */
export function innerErrorsOf(thrown: unknown): unknown {
  const error: Partial<AggregateError> = Object(thrown);
  return shortenedErrors.has(error) ? shortenedErrors.get(error) : error.errors;
}
