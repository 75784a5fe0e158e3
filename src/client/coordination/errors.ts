/** Errors of locks, elections and the other coordination primitives. `docs/reference/errors.md` describes the codes. */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { LeaseId } from "../../shared/wire/kv.ts";

export function released(description: string): QuorateError {
  return new QuorateError(
    "RELEASED",
    GrpcStatus.cancelled,
    `${description} was released: acquire it again before using it`,
  );
}

export function deletedDuringRun(description: string): QuorateError {
  return new QuorateError(
    "EVICTED",
    GrpcStatus.aborted,
    `the key of ${description} was deleted before run() released it: the function has finished, but another holder may have run beside it, so check its work`,
  );
}

export function evicted(description: string): QuorateError {
  return new QuorateError(
    "EVICTED",
    GrpcStatus.aborted,
    `the key of ${description} was deleted by another client: retry unless the eviction was intended`,
  );
}

export function handedOver(description: string, number: number): QuorateError {
  return new QuorateError(
    "HANDED_OVER",
    GrpcStatus.cancelled,
    `${description} was yielded to a candidate with rank ${number}`,
  );
}

export function mismatch(description: string, found: string, expected: string): QuorateError {
  return new QuorateError(
    "MISMATCH",
    GrpcStatus.failedPrecondition,
    `${description} has ${found}, not ${expected}: use the same settings in every client, or another name`,
  );
}

export function taken(description: string, lease: LeaseId): QuorateError {
  return new QuorateError(
    "TAKEN",
    GrpcStatus.alreadyExists,
    `${description} already exists in session ${lease.toString(16)}: use another name, or wait until it is released`,
    { retryable: true },
  );
}

export function notCreated(description: string): QuorateError {
  return new QuorateError(
    "NOT_CREATED",
    GrpcStatus.failedPrecondition,
    `${description} is not initialized: call set() first`,
  );
}

/**
 * Creates the error for a write whose outcome was still unknown when the caller timed out or aborted, or the session
 * ended.
 */
export function outcomeUnknown(description: string, cause: unknown): QuorateError {
  return new QuorateError(
    "OUTCOME_UNKNOWN",
    GrpcStatus.unknown,
    `the update of ${description} may or may not have been applied: read its value before retrying`,
    { cause, retryable: false },
  );
}

export function exhausted(description: string, number: number): QuorateError {
  return new QuorateError(
    "EXHAUSTED",
    GrpcStatus.resourceExhausted,
    `all ${number} worker IDs of ${description} are in use: close some clients, or wait for their sessions to expire`,
    { retryable: true },
  );
}
