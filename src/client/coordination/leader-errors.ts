/** Decides what an error from the callback of `keepLeading` does to the campaign loop, and reports it. */
import type { Clock } from "../../environment.ts";
import { isError, QuorateError } from "../../errors.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { reasonOf } from "../context/error-message.ts";
import { hasCode } from "../context/operation-context.ts";

export interface FailedTerm {
  readonly what: string;
  /** The signal that the callback was given. */
  readonly signal: AbortSignal;
  /** `"stopped"` means that the application has ended the term: by its signal, by resigning or by closing. */
  readonly state: "leading" | "lost" | "stopped";
}

/** Limits the search of a chain of causes, which can be circular. */
const MAX_CAUSES = 8;

/**
 * Rethrows `error` if `keepLeading` must reject with it. After a loss it never does, because a library may report an
 * abort with any error. After a stop, the caller needs to know that its cleanup has failed.
 */
export function handleLeaderError(clock: Clock, { what, signal, state }: FailedTerm, error: unknown): void {
  // A guarded write or `proclaim` can discover the loss before the signal does.
  if (hasCode(error, "FENCED", "EVICTED")) return;
  if (state === "leading") throw error;
  if (isKnownAbort(error, signal)) return;
  if (state === "stopped" && !(error instanceof QuorateError)) throw error;
  logOf(clock).warn(
    `keepLeading: the callback of ${what} threw after its signal had aborted, which does not fail the call: ${reasonOf(error)}; catch the error if it only reports the abort`,
    "QUORATE_LEADER_ERROR",
    { err: error },
  );
}

/** Returns true for the errors that `retryOnOutage` covers. `NO_LEADER` is the timeout of a cluster without a quorum. */
export function isOutageError(error: unknown): boolean {
  return hasCode(error, "UNAVAILABLE", "NO_LEADER", "TIMEOUT", "OUTCOME_UNKNOWN");
}

export function warnOfRetry(clock: Clock, what: string, error: unknown): void {
  logOf(clock).warn(
    `keepLeading: the callback of ${what} failed, so the leader resigns and campaigns again: ${reasonOf(error)}; catch the error to keep the leadership, or give retryOnOutage: false to fail the call`,
    "QUORATE_LEADER_ERROR",
    { err: error },
  );
}

/** Whether `error` only reports that `signal` has aborted. */
export function isKnownAbort(error: unknown, signal: AbortSignal): boolean {
  if (hasCode(error, "ABORTED", "CLOSED", "SESSION_CLOSED", "SESSION_LOST", "RELEASED", "HANDED_OVER")) return true;
  // The `CanceledError` of axios does not refer to the signal's reason.
  if (isError(error) && (error.name === "AbortError" || error.name === "CanceledError")) return true;
  let cause = error;
  for (let depth = 0; depth < MAX_CAUSES && cause !== signal.reason && isError(cause); depth++) cause = cause.cause;
  return cause === signal.reason;
}
