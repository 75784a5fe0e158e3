/** Errors that all backends share. `docs/reference/errors.md` describes the codes. */
import { GrpcStatus, QuorateError } from "../../errors.ts";

/** Creates an `UNAVAILABLE` error, which is retryable. */
export function unavailable(message: string, cause?: unknown): QuorateError {
  return new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, message, { cause });
}

export function authFailed(message: string, cause?: unknown): QuorateError {
  return new QuorateError("AUTH_FAILED", GrpcStatus.invalidArgument, message, { cause });
}

export function permissionDenied(message: string, cause?: unknown): QuorateError {
  return new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, message, { cause });
}

export function leaseLost(description: string, why: string, cause?: unknown): QuorateError {
  const message = `${description} was lost (${why}): another client may have taken over; acquire again before continuing`;
  return new QuorateError("SESSION_LOST", GrpcStatus.aborted, message, { retryable: true, cause: cause ?? undefined });
}

export function keyReplaced(description: string): QuorateError {
  return leaseLost(
    description,
    "its key was overwritten or deleted before the release, which happens if a lock has the name of a data key",
  );
}

export function leaseClosed(description: string): QuorateError {
  return new QuorateError(
    "SESSION_CLOSED",
    GrpcStatus.cancelled,
    `${description} was released by close(): connect again`,
  );
}
