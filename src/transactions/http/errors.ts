/**
 * Errors of HTTP participants. Errors from the service's own participant are also passed on, with their codes.
 *
 * - `UNAVAILABLE`: no response from the service arrived in time. Retryable.
 * - `OUTCOME_UNKNOWN`: `commitAlone` got no conclusive response.
 * - `UNAUTHENTICATED`: a message is not signed with a known secret, is too old, or was modified in transit.
 * - `BRANCH_OVER`: the branch is not open, because the service restarted, or the branch was idle for too long or has
 *   ended. Also if it can only abort, because a failed or abandoned call was not undone or the transaction has timed out.
 * - `REQUEST_TOO_LARGE`, `RESPONSE_TOO_LARGE`: a message exceeds the size limit.
 * - `EXHAUSTED`: the service already has `maxBranches` branches. Retryable.
 * - `NOT_FOUND`: the service has no such route.
 * - `ABORTED`: a call arrived after the coordinator had abandoned it.
 * - `REFUSED`: the service rejected the request with an error of its own.
 * - `INVALID_ARGUMENT`, `BAD_ANSWER`: a request or a response is invalid.
 */
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import { describe } from "../../shared/arguments/describe.ts";

export function unauthenticated(reason: string): QuorateError {
  return new QuorateError("UNAUTHENTICATED", GrpcStatus.unauthenticated, reason, { retryable: false });
}

export function unavailable(description: string, cause: unknown): QuorateError {
  return new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, `${description}: ${messageOf(cause)}`, { cause });
}

export function unknownCommit(description: string, cause: unknown): QuorateError {
  return new QuorateError(
    "OUTCOME_UNKNOWN",
    GrpcStatus.unknown,
    `${description} did not respond to the commit request and may have committed: check before retrying`,
    { cause, retryable: false },
  );
}

export function cancelledCommit(description: string, reason: unknown): QuorateError {
  return new QuorateError(
    "OUTCOME_UNKNOWN",
    GrpcStatus.unknown,
    `the commit request to ${description} was cancelled (${messageOf(reason)}), and may have committed: check before retrying`,
    { cause: reason, retryable: false },
  );
}

export function branchEnded(transaction: string): QuorateError {
  return new QuorateError(
    "BRANCH_OVER",
    GrpcStatus.failedPrecondition,
    `no open branch of ${transaction}: it has ended, exceeded idleMs, or is on another service instance. ` +
      "With several instances, route by transaction, or use serviceFetch and pass it the request's options unchanged",
  );
}

export function callNotUndone(transaction: string, failure: unknown, problem: unknown): QuorateError {
  return new QuorateError(
    "BRANCH_OVER",
    GrpcStatus.failedPrecondition,
    `the branch of ${transaction} can only abort, because a call failed (${messageOf(failure)}) and could not be undone ` +
      `(${messageOf(problem)}): continue in a new transaction`,
  );
}

export function abandonedCallRemains(participant: string, transaction: string, path: string): QuorateError {
  return new QuorateError(
    "BRANCH_OVER",
    GrpcStatus.failedPrecondition,
    `${participant}: the branch of ${transaction} can only abort, because the call ${describe(path)} failed without a ` +
      "response, and the service has not confirmed that it is undone: repeat the transaction. To continue after such " +
      "a call, make one call to the service at a time, and have the service undo abandoned calls",
  );
}

export function callAbandoned(transaction: string, number: number): QuorateError {
  return new QuorateError(
    "ABORTED",
    GrpcStatus.cancelled,
    `call ${number} of ${transaction} was not run, because the coordinator has abandoned it`,
  );
}

export function commitTooLate(transaction: string, lateMs: number): QuorateError {
  return new QuorateError(
    "BRANCH_OVER",
    GrpcStatus.failedPrecondition,
    `the commit of ${transaction} arrived ${lateMs} ms after the transaction's timeout, so the branch was rolled back: ` +
      "repeat the transaction, with a longer timeoutMs if this recurs",
  );
}

/** @param description identifies the message or its sender in the error */
export function tooLarge(direction: "REQUEST" | "RESPONSE", description: string): QuorateError {
  const message = `${description}: the message exceeds the size limit: send less data, or raise maxBytes on both sides`;
  return direction === "REQUEST"
    ? new QuorateError("REQUEST_TOO_LARGE", GrpcStatus.invalidArgument, message)
    : new QuorateError("RESPONSE_TOO_LARGE", GrpcStatus.resourceExhausted, message);
}

export function tooManyBranches(maxBranches: number): QuorateError {
  return new QuorateError(
    "EXHAUSTED",
    GrpcStatus.resourceExhausted,
    `${maxBranches} branches are open: try again later, or raise maxBranches`,
    { retryable: true },
  );
}

export function badResponse(description: string, found: string): QuorateError {
  return new QuorateError(
    "BAD_ANSWER",
    GrpcStatus.internal,
    `${description} returned ${found}: check the participant URL`,
  );
}

export function notFound(description: string): QuorateError {
  return new QuorateError("NOT_FOUND", GrpcStatus.notFound, `no route for ${description}: check the participant URL`);
}

function messageOf(error: unknown): string {
  return isError(error) ? error.message : String(error);
}
