/** Serializes errors for transfer between threads, because structured cloning drops their classes and codes. */
import { type GrpcStatus, isError, QuorateError } from "../../../errors.ts";

export interface SerializedError {
  readonly name: string;
  readonly message: string;
  readonly stack: string | null;
  /** The code of a QuorateError or a system error, or null if the error has none. */
  readonly code: string | null;
  /** The gRPC status of a QuorateError, or null for any other error. */
  readonly status: GrpcStatus | null;
  readonly retryable: boolean;
  readonly cause: SerializedError | null;
}

/** The maximum depth of the `cause` chain. Deeper causes are dropped. */
const MAX_CAUSE_DEPTH = 4;

export function serializeError(error: unknown, depth = 0): SerializedError {
  if (!isError(error)) {
    const message = String(error);
    return { name: "Error", message, stack: null, code: null, status: null, retryable: false, cause: null };
  }
  const { name, message, stack = null, cause } = error;
  const quorateError = error instanceof QuorateError ? error : null;
  return {
    name,
    message,
    stack,
    code: "code" in error && typeof error.code === "string" ? error.code : null,
    status: quorateError?.status ?? null,
    retryable: quorateError?.retryable ?? false,
    cause: cause === undefined || depth === MAX_CAUSE_DEPTH ? null : serializeError(cause, depth + 1),
  };
}

/** Rebuilds an error. The result is a QuorateError if the original was one. */
export function deserializeError({ name, message, stack, code, status, retryable, cause }: SerializedError): Error {
  const options = cause === null ? {} : { cause: deserializeError(cause) };
  const error =
    status === null
      ? Object.assign(new Error(message, options), { name }, code === null ? {} : { code })
      : new QuorateError(code ?? "UNKNOWN", status, message, { ...options, retryable });
  // Keep the stack of the original error, not that of this function.
  if (stack !== null) error.stack = stack;
  return error;
}
