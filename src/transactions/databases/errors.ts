/**
 * Errors of database participants.
 *
 * - `DATABASE_REFUSED`: the database refused to prepare or commit the branch, and applied none of it. `cause` is the
 *   database's error.
 * - `CONFLICT`: a deadlock or serialization failure with a concurrent transaction. Retryable.
 * - `DATABASE_SETTINGS`: a server setting prevents the operation. The message names the setting.
 * - `UNAVAILABLE`, `UNAUTHENTICATED`, `PERMISSION_DENIED`: the database is unreachable or denies access.
 * - `TIMEOUT`, `ABORTED`: a call timed out or was cancelled (`client/connection/remote/in-flight-calls.ts`).
 * - `OUTCOME_UNKNOWN`: the response to a one-phase commit was lost, or no synchronous standby confirmed it.
 * - `CLOSED`: the branch has ended, or the participant is closed.
 * - `INVALID_ARGUMENT`: the caller passed an invalid argument. The message names it.
 *
 * If the database rejects an application's statement for another reason, the driver's own error is thrown.
 */

import type { OperationContext } from "../../client/context/operation-context.ts";
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { isParticipantName } from "../names.ts";
import type { TransactionName } from "../participant.ts";

/** @param description the participant and operation for the error message, such as `orders: prepare` */
export function refused(description: string, cause: unknown): QuorateError {
  return new QuorateError(
    "DATABASE_REFUSED",
    GrpcStatus.aborted,
    `${description}: database error: ${messageOf(cause)}`,
    {
      cause,
    },
  );
}

export function conflict(description: string, cause: unknown): QuorateError {
  const message = `${description}: conflict with another transaction (${messageOf(cause)}): retry the transaction`;
  return new QuorateError("CONFLICT", GrpcStatus.aborted, message, { cause, retryable: true });
}

/** @param advice names the setting, its current value and the required value */
export function settingsError(description: string, advice: string, cause?: unknown): QuorateError {
  return new QuorateError("DATABASE_SETTINGS", GrpcStatus.failedPrecondition, `${description}: ${advice}`, { cause });
}

export function unavailable(description: string, cause: unknown): QuorateError {
  const message = `${description}: the database is unreachable: ${messageOf(cause)}`;
  return new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, message, { cause });
}

export function unauthenticated(description: string, cause: unknown): QuorateError {
  const message = `${description}: database authentication failed: ${messageOf(cause)}`;
  return new QuorateError("UNAUTHENTICATED", GrpcStatus.unauthenticated, message, { cause });
}

/** @param advice explains how to get the required permission */
export function permissionDenied(description: string, advice: string, cause: unknown): QuorateError {
  const message = `${description}: ${messageOf(cause)}: ${advice}`;
  return new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, message, { cause });
}

/** The error for a statement that the server cancelled because of a timeout. */
export function statementTimedOut(description: string, cause: unknown): QuorateError {
  return new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, `${description}: ${messageOf(cause)}`, {
    cause,
    retryable: true,
  });
}

export function outcomeUnknown(description: string, cause: unknown): QuorateError {
  return new QuorateError(
    "OUTCOME_UNKNOWN",
    GrpcStatus.unknown,
    `${description}: the response was lost (${messageOf(cause)}), so the commit may have succeeded: check the data before retrying`,
    { cause, retryable: false },
  );
}

export function commitUnreplicated(description: string): QuorateError {
  return new QuorateError(
    "OUTCOME_UNKNOWN",
    GrpcStatus.unknown,
    `${description}: the primary has committed, but its wait for a synchronous standby was cancelled, so a failover can lose the commit: restore replication, and check the data before retrying`,
    { retryable: false },
  );
}

export function branchEnded(description: string): QuorateError {
  return new QuorateError(
    "CLOSED",
    GrpcStatus.cancelled,
    `${description}: this branch has ended: start a new transaction`,
  );
}

export function participantClosed(description: string): QuorateError {
  return new QuorateError(
    "CLOSED",
    GrpcStatus.cancelled,
    `${description}: this participant is closed: create a new one`,
  );
}

/**
 * Converts a driver error into a `QuorateError`. The call's own timeout or cancellation takes precedence, and a lost
 * session is reported as `UNAVAILABLE`.
 */
export function translateError(ctx: OperationContext, session: { readonly isLost: boolean }, error: unknown): unknown {
  if (ctx.reason !== null) return ctx.reason;
  if (error instanceof QuorateError) return error;
  return session.isLost ? unavailable(ctx.what, error) : refused(ctx.what, error);
}

const TRANSACTION = /^[a-z0-9-]{1,60}$/;

/**
 * Validates a transaction name. Names are put into SQL text without escaping, so only safe characters are allowed.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function checkTransactionName(name: TransactionName): void {
  if (!TRANSACTION.test(name)) {
    throw invalidArgument(
      `invalid transaction name ${JSON.stringify(name)}: use at most 60 characters of a-z, 0-9 and -`,
    );
  }
}

/** @throws QuorateError INVALID_ARGUMENT */
export function checkParticipantName(name: string, maxLength: number): void {
  if (!isParticipantName(name) || name.length > maxLength) {
    throw invalidArgument(
      `invalid participant name ${JSON.stringify(name)}: use at most ${maxLength} characters of a-z, A-Z, 0-9, -, _, . and /`,
    );
  }
}

function messageOf(cause: unknown): string {
  return isError(cause) ? cause.message : String(cause);
}
