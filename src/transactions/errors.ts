/**
 * Errors of distributed transactions. Participants, the store and `client/context/operation-context.ts` have further
 * errors of their own.
 *
 * - `TRANSACTION_ABORTED`: no participant was changed. `cause` is the callback's error, the error with which a
 *   participant voted no, `TIMEOUT` or `ABORTED`. Retryable if the cause is, or if it wraps a deadlock.
 * - `OUTCOME_UNKNOWN`: the transaction committed or aborted as a whole, but this process cannot determine which.
 * - `PARTIALLY_COMMITTED`: the transaction aborted, but a participant has or may have changes that it cannot roll back.
 * - `BRANCH_LOST`: the transaction committed, but a database says that it has rolled back its prepared branch.
 * - `CONFLICT`: another client changed or locked keys that the transaction reads or writes. Retryable.
 * - `CONTRADICTION`: an operator's decision conflicts with the recorded state.
 * - `TRANSACTION_NOT_FOUND`: there is no record of the transaction.
 * - `MALFORMED`: a key under `txn/` holds a value that this library did not write.
 * - `INVALID_ARGUMENT`: the caller passed an invalid argument.
 * - `CLOSED`: the client is closed.
 */

import { markNonRetryable } from "../client/context/non-retryable-mark.ts";
import { GrpcStatus, hasCode, isError, QuorateError } from "../errors.ts";
import { invalidArgument } from "../shared/arguments/check.ts";
import { KV } from "./names.ts";

/**
 * @param unanswered the participants that had not responded, if the transaction timed out
 * @param wrapsDeadlock whether `cause` is the application's error around a deadlock
 */
export function transactionAborted(
  cause: unknown,
  unanswered: readonly string[] = [],
  wrapsDeadlock = false,
): QuorateError {
  const reason = isError(cause) ? cause.message : String(cause);
  return new QuorateError(
    "TRANSACTION_ABORTED",
    GrpcStatus.aborted,
    `the transaction was aborted, nothing of it was done: ${reason}${waitingFor(unanswered)}`,
    { cause, retryable: cause instanceof QuorateError ? cause.retryable : wrapsDeadlock },
  );
}

/** Whether `attempts` retries after this error. */
export function isAbortByConflict(error: unknown): boolean {
  if (!hasCode(error, "TRANSACTION_ABORTED")) return false;
  return error.cause instanceof QuorateError ? error.cause.code === "CONFLICT" : error.retryable;
}

export function outcomeUnknown(name: string, cause: unknown, unanswered: readonly string[] = []): QuorateError {
  return new QuorateError(
    "OUTCOME_UNKNOWN",
    GrpcStatus.unknown,
    `the outcome of the transaction ${name} is unknown; it either committed or aborted as a whole: ` +
      "check for its writes before retrying, and do so within the new transaction, because the commit may still be in flight" +
      waitingFor(unanswered),
    { cause, retryable: false },
  );
}

export function transactionEnded(): QuorateError {
  return invalidArgument("this transaction has ended: use `tx` only inside the transaction callback");
}

export function callEnded(): QuorateError {
  return invalidArgument("the call that received this handle has ended: await every use of the handle in work()");
}

export function workNotAwaited(calls: number): QuorateError {
  return invalidArgument(`work() returned with ${calls} uses of its handle still pending: await every one`);
}

export function notAwaited(calls: number): QuorateError {
  return invalidArgument(
    `the transaction callback returned with ${calls} of its calls still pending: await every call`,
  );
}

/** @param description describes the conflict for the error message */
export function conflict(description: string): QuorateError {
  return new QuorateError("CONFLICT", GrpcStatus.aborted, `${description}: retry the transaction`, { retryable: true });
}

/** @param other the participant that already uses the store, if its name is known */
export function sharedStore(participant: string, other?: string): QuorateError {
  const isCoordinators = participant === KV || other === KV;
  return invalidArgument(
    `the store of ${participant} is already in this transaction under another name` +
      `${other === undefined ? "" : `, ${other}`}` +
      `${isCoordinators ? ` (${KV} is the coordinator's own keys, tasks and queues)` : ""}: ` +
      "two participants cannot keep their data in one cluster, even in different namespaces; " +
      "give each its own cluster or PostgreSQL schema, make all of these changes through one participant, or use a saga",
  );
}

export function contradiction(name: string, recorded: string): QuorateError {
  return new QuorateError(
    "CONTRADICTION",
    GrpcStatus.failedPrecondition,
    `${name} is recorded as ${recorded}: a recorded decision cannot be changed`,
  );
}

export function notPrepared(name: string, participants: readonly string[]): QuorateError {
  return new QuorateError(
    "CONTRADICTION",
    GrpcStatus.failedPrecondition,
    `${name} cannot be committed: no yes vote is recorded for ${participants.join(", ")}, so that work may have been ` +
      "rolled back; abort the transaction, or verify that the work is prepared or committed there and pass --without",
  );
}

/** @param description describes the changes that remain, for the error message */
export function partiallyCommitted(
  description: string,
  cause?: unknown,
  unanswered: readonly string[] = [],
): QuorateError {
  return new QuorateError(
    "PARTIALLY_COMMITTED",
    GrpcStatus.dataLoss,
    `the transaction failed and cannot be rolled back completely: ${description}; check and repair that data before retrying${waitingFor(unanswered)}`,
    { cause, retryable: false },
  );
}

/** @param reasons what each participant that has lost its branch says */
export function branchLost(name: string, reasons: readonly string[]): QuorateError {
  const error = new QuorateError(
    "BRANCH_LOST",
    GrpcStatus.dataLoss,
    `the transaction ${name} lost a prepared branch (${reasons.join("; ")}). The rest of it has committed, so do not ` +
      "repeat it: make only the lost writes again",
    { retryable: false },
  );
  markNonRetryable(error);
  return error;
}

export function notFound(name: string): QuorateError {
  return new QuorateError(
    "TRANSACTION_NOT_FOUND",
    GrpcStatus.notFound,
    `there is no record of ${name}, so its outcome is not known: it may be undecided, or have ended without a retained audit record. ` +
      "If a database lists it as prepared, start a process that registers that participant with q.transactions.use()",
  );
}

export function malformed(key: string, cause?: unknown): QuorateError {
  return new QuorateError(
    "MALFORMED",
    GrpcStatus.dataLoss,
    `the value at ${JSON.stringify(key)} is not a transaction record: check for other writers under txn/`,
    { cause },
  );
}

export function closedTransactions(): QuorateError {
  return new QuorateError("CLOSED", GrpcStatus.cancelled, "the client is closed: reconnect to start a transaction");
}

function waitingFor(participants: readonly string[]): string {
  return participants.length === 0 ? "" : ` (timed out waiting for ${participants.join(", ")})`;
}
