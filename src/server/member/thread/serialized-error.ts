/** Errors on their way between threads, where classes and codes do not survive by themselves. */
import { type GrpcStatus, isError, QuorateError } from "../../../errors.ts";

export interface SerializedError {
  readonly name: string;
  readonly message: string;
  readonly stack: string | null;
  /** A QuorateError's, or a system error's; null: it has none. */
  readonly code: string | null;
  /** Of a QuorateError; null: it is none. */
  readonly status: GrpcStatus | null;
  readonly retryable: boolean;
  readonly cause: SerializedError | null;
}

/** Causes of causes beyond this say nothing new. */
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

/** The error that a note is of: a QuorateError if it was one. */
export function deserializeError({ name, message, stack, code, status, retryable, cause }: SerializedError): Error {
  const options = cause === null ? {} : { cause: deserializeError(cause) };
  const error =
    status === null
      ? Object.assign(new Error(message, options), { name }, code === null ? {} : { code })
      : new QuorateError(code ?? "UNKNOWN", status, message, { ...options, retryable });
  // Where it happened, not where it was read.
  if (stack !== null) error.stack = stack;
  return error;
}
