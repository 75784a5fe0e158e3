/**
 * The errors that end an `OperationContext`. In each, `description` names the operation or request, such as `put "a"`.
 */

import { GrpcStatus, QuorateError } from "../../errors.ts";

export function operationTimeout(description: string | undefined, timeoutMs: number): QuorateError {
  return new QuorateError(
    "TIMEOUT",
    GrpcStatus.deadlineExceeded,
    `${prefix(description)}timed out after ${timeoutMs} ms: raise timeoutMs, or retry later`,
    { retryable: true },
  );
}

/**
 * Returns the error for an aborted operation. If the signal's reason is a `QuorateError`, such as that of a lost lock,
 * it is returned unchanged.
 */
export function operationAborted(description: string | undefined, reason: unknown): QuorateError {
  if (reason instanceof QuorateError) return reason;
  return new QuorateError("ABORTED", GrpcStatus.cancelled, `${prefix(description)}aborted by the caller's signal`, {
    cause: reason,
  });
}

/** @param cause the error of the last failed attempt, if any */
export function requestTimeout(description: string, timeoutMs: number, cause: Error | null): QuorateError {
  return new QuorateError(
    "TIMEOUT",
    GrpcStatus.deadlineExceeded,
    `${description}: no response within ${Math.ceil(timeoutMs)} ms${cause === null ? "" : ` (last error: ${cause.message})`}`,
    { ...(cause === null ? {} : { cause }), retryable: true },
  );
}

export function requestAborted(description: string, reason: unknown): QuorateError {
  return new QuorateError("ABORTED", GrpcStatus.cancelled, `${description}: its signal was aborted`, { cause: reason });
}

export function outcomeUnknown(description: string, cause: Error): QuorateError {
  return new QuorateError(
    "OUTCOME_UNKNOWN",
    GrpcStatus.unknown,
    `${description} may or may not have taken effect (${cause.message}): check the current state before retrying`,
    { cause, retryable: false },
  );
}

function prefix(description: string | undefined): string {
  return description === undefined ? "" : `${description}: `;
}
