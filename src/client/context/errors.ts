/** The errors that end an `OperationContext`. `what` names the operation or request: `put "a"`. */

import { GrpcStatus, QuorateError } from "../../errors.ts";

export function operationTimeout(what: string | undefined, timeoutMs: number): QuorateError {
  return new QuorateError(
    "TIMEOUT",
    GrpcStatus.deadlineExceeded,
    `${prefix(what)}timed out after ${timeoutMs} ms: raise timeoutMs, or retry later`,
    { retryable: true },
  );
}

/** A signal that was aborted with a `QuorateError`, such as a lost lock's, passes that error on. */
export function operationAborted(what: string | undefined, reason: unknown): QuorateError {
  if (reason instanceof QuorateError) return reason;
  return new QuorateError("ABORTED", GrpcStatus.cancelled, `${prefix(what)}aborted by the caller's signal`, {
    cause: reason,
  });
}

/** @param cause the error of the last failed attempt, if any */
export function requestTimeout(what: string, timeoutMs: number, cause: Error | null): QuorateError {
  return new QuorateError(
    "TIMEOUT",
    GrpcStatus.deadlineExceeded,
    `${what}: no response within ${timeoutMs} ms${cause === null ? "" : ` (last error: ${cause.message})`}`,
    { ...(cause === null ? {} : { cause }), retryable: true },
  );
}

export function requestAborted(what: string, reason: unknown): QuorateError {
  return new QuorateError("ABORTED", GrpcStatus.cancelled, `${what}: its signal was aborted`, { cause: reason });
}

export function outcomeUnknown(what: string, cause: Error): QuorateError {
  return new QuorateError(
    "OUTCOME_UNKNOWN",
    GrpcStatus.unknown,
    `${what} may or may not have taken effect (${cause.message}): check the current state before retrying`,
    { cause, retryable: false },
  );
}

function prefix(what: string | undefined): string {
  return what === undefined ? "" : `${what}: `;
}
