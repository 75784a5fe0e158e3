/**
 * Errors of participants over HTTP, beside those that a service's own participant throws, which are handed on with their
 * codes.
 *
 * - `UNAVAILABLE`: no answer came in time, or none that is the service's. Retryable.
 * - `OUTCOME_UNKNOWN`: of `commitAlone`: no answer came.
 * - `UNAUTHENTICATED`: a message is not signed by one of the secrets, or too old, or was changed on its way.
 * - `BRANCH_OVER`: a message for a branch that is not open: its service was restarted, it was idle for too long, or it
 *   has ended.
 * - `REQUEST_TOO_LARGE`, `RESPONSE_TOO_LARGE`: a message has more bytes than are taken.
 * - `REFUSED`: the service said no in words of its own.
 * - `INVALID_ARGUMENT`, `BAD_ANSWER`: what cannot be used, from either side.
 */
import { GrpcStatus, isError, QuorateError } from "../../../errors.ts";

export function unauthenticated(why: string): QuorateError {
  return new QuorateError("UNAUTHENTICATED", GrpcStatus.unauthenticated, why, { retryable: false });
}

export function unavailable(what: string, cause: unknown): QuorateError {
  const why = isError(cause) ? cause.message : String(cause);
  return new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, `${what}: ${why}`, { cause });
}

export function unknownCommit(what: string, cause: unknown): QuorateError {
  return new QuorateError(
    "OUTCOME_UNKNOWN",
    GrpcStatus.unknown,
    `${what} did not respond to the commit request and may have committed: check before retrying`,
    { cause, retryable: false },
  );
}

export function branchOver(transaction: string): QuorateError {
  return new QuorateError(
    "BRANCH_OVER",
    GrpcStatus.failedPrecondition,
    `no open branch of ${transaction}: it has ended, exceeded idleMs, or is on another service instance`,
  );
}

/** @param what whose message */
export function tooLarge(which: "REQUEST" | "RESPONSE", what: string): QuorateError {
  const message = `${what}: the message exceeds the size limit: send less data, or raise maxBytes on both sides`;
  return which === "REQUEST"
    ? new QuorateError("REQUEST_TOO_LARGE", GrpcStatus.invalidArgument, message)
    : new QuorateError("RESPONSE_TOO_LARGE", GrpcStatus.resourceExhausted, message);
}

export function tooManyBranches(most: number): QuorateError {
  return new QuorateError(
    "EXHAUSTED",
    GrpcStatus.resourceExhausted,
    `${most} branches are open: try again later, or raise maxBranches`,
    { retryable: true },
  );
}

export function badAnswer(what: string, found: string): QuorateError {
  return new QuorateError("BAD_ANSWER", GrpcStatus.internal, `${what} returned ${found}: check the participant URL`);
}

export function notFound(what: string): QuorateError {
  return new QuorateError("NOT_FOUND", GrpcStatus.notFound, `no route for ${what}: check the participant URL`);
}
