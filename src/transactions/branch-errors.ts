/**
 * Recognizes the errors of a database's branch after the application has wrapped them. An ORM such as Drizzle throws its
 * own error for every failed statement, with the branch's as the cause.
 */

import { isError, QuorateError } from "../errors.ts";
import type { TransactionName } from "./participant.ts";

/**
 * - `deadlock` includes serialization failures. It excludes a lock that was refused or not granted in time, because
 *   applications wrap that conflict on purpose.
 * - `failure` needs an operator, as a read-only database or a missing column does. It does not depend on the request's data.
 */
export type BranchErrorKind = "deadlock" | "failure";

/** The texts of a service's error response. */
export interface ServiceError {
  readonly message: string;
  /** Set if a `failure` of the service's database has caused the error. */
  readonly databaseError: string | undefined;
}

/** By the error that the coordinator has thrown for the response. */
export const serviceErrors: WeakMap<Error, ServiceError> = new WeakMap();

const MAX_TEXT = 200;

/** Bounds the search through an error's causes, which may form a cycle. */
const MAX_CAUSES = 32;

const origins = new WeakMap<Error, { readonly transaction: TransactionName; readonly kind: BranchErrorKind }>();

export function markBranchError(error: Error, transaction: TransactionName, kind: BranchErrorKind): void {
  origins.set(error, { transaction, kind });
}

/** Returns this transaction's `CONFLICT` for a deadlock, if `error` is or wraps it. Any other `QuorateError` keeps its code. */
export function deadlockIn(error: unknown, transaction: TransactionName): Error | undefined {
  const first = causesOf(error).find((cause) => cause instanceof QuorateError);
  return first !== undefined && isMarked(first, transaction, "deadlock") ? first : undefined;
}

/** Returns the text of the `failure` of this transaction's database, if `error` is or wraps one. */
export function databaseErrorIn(error: unknown, transaction: TransactionName): string | undefined {
  const failure = causesOf(error).find((cause) => isMarked(cause, transaction, "failure"));
  return failure && excerpt(failure.message);
}

/** Omits the statement's parameters that Drizzle appends to an error's text. */
export function withoutParameters(message: string): string {
  return message.replace(/\nparams: .*/s, "");
}

/** Shortens an error's text for the audit log. */
export function excerpt(message: string): string {
  const text = withoutParameters(message);
  return text.length > MAX_TEXT ? `${text.slice(0, MAX_TEXT - 1)}…` : text;
}

/** Returns the error and its causes. */
export function causesOf(error: unknown): readonly Error[] {
  const errors: Error[] = [];
  for (let next = error; isError(next) && errors.length < MAX_CAUSES; next = next.cause) errors.push(next);
  return errors;
}

function isMarked(error: Error, transaction: TransactionName, kind: BranchErrorKind): boolean {
  const origin = origins.get(error);
  return origin?.transaction === transaction && origin.kind === kind;
}
