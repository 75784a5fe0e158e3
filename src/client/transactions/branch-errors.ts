/**
 * Recognizes the errors of a database's branch after the application has wrapped them. An ORM such as Drizzle throws its
 * own error for every failed statement, with the branch's as the cause.
 */

import { isError, QuorateError } from "../../errors.ts";
import type { TransactionName } from "./participant.ts";

/**
 * `deadlock` includes serialization failures. It excludes a lock that was refused or not granted in time, because
 * applications wrap that conflict on purpose.
 */
export type BranchErrorKind = "deadlock";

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
