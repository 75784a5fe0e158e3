/**
 * Errors of databases that take part in transactions.
 *
 * - `DATABASE_REFUSED`: the database refuses to prepare or commit its share; `cause` has its words. Nothing of it is done.
 * - `CONFLICT`: it refuses because of what others did meanwhile (deadlock, serialization). Retryable.
 * - `DATABASE_SETTINGS`: a setting of the server forbids what is needed; the message names it.
 * - `UNAVAILABLE`, `UNAUTHENTICATED`, `PERMISSION_DENIED`: it can't be reached, or may not be used so.
 * - `TIMEOUT`, `ABORTED`: a call was given up (`client/connection/remote/in-flight-calls.ts`).
 * - `OUTCOME_UNKNOWN`: a commit without a promise before, whose answer was lost.
 * - `CLOSED`: the branch is over, or the participant was closed.
 * - `INVALID_ARGUMENT`: what the caller gave cannot be used; the message names it.
 *
 * Another refusal of a program's statement is the driver's own error, which programs know.
 */

import { GrpcStatus, isError, QuorateError } from "../../../errors.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import { isParticipantName } from "../names.ts";
import type { TransactionName } from "../participant.ts";

/** @param what for people: `orders: prepare` */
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

/** @param advice the setting, what it is, and what it has to be */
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

/** @param advice who may */
export function permissionDenied(description: string, advice: string, cause: unknown): QuorateError {
  const message = `${description}: ${messageOf(cause)}: ${advice}`;
  return new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, message, { cause });
}

/** The server ended a statement, because of a limit that it was given. */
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

/** What a program, or who called, can act on. @param session to see whether it is lost */
export function translateError(ctx: OperationContext, session: { readonly isLost: boolean }, error: unknown): unknown {
  if (ctx.reason !== null) return ctx.reason;
  if (error instanceof QuorateError) return error;
  return session.isLost ? unavailable(ctx.what, error) : refused(ctx.what, error);
}

const TRANSACTION = /^[a-z0-9-]{1,60}$/;

/** Names stand in statements as they are, so nothing else may be in them. @throws QuorateError INVALID_ARGUMENT */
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
