/**
 * What keeps a service right when calls come twice, too late, or in the wrong order: a row for each call, written in the
 * transaction in which the service does what the call asks for.
 *
 *     try, run           own row there? ─ of a try ──▶ duplicate: the first answer again
 *                                       ─ of a cancel ▶ refused: it would hang for ever
 *     cancel, compensate try's row not there? ─▶ empty: nothing to undo; the row is put in the try's place
 *                        own row there? ─▶ duplicate
 *     confirm            own row there? ─▶ duplicate
 *
 * Promises: each call takes effect at most once; what was cancelled before it was tried is never tried; who cancels what
 * was not tried is told so. Rows are kept for a time: longer than a saga goes on trying.
 *
 * A call is known by its key, which sagas and TCC give to each step: `<kind>/<type>/<id>/<step>/<operation>`.
 *
 * Source: the three faults of TCC as Seata and DTM describe them; the row in the try's place is DTM's.
 */

import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { refused } from "../saga/errors.ts";
import { sha256 } from "../sha256.ts";

/**
 * The result of `CallBarrier.once`.
 *
 * - `done`: the work ran now; `duplicate`: it ran earlier, and the stored result is returned
 * - `empty`: there was nothing to compensate, and the original call will be rejected if it arrives later
 */
export type BarrierResult<T> =
  | { readonly did: "done"; readonly result: T }
  | { readonly did: "duplicate"; readonly result: T }
  | { readonly did: "empty" };

/** Older name of `BarrierResult`. */
export type Passed<T> = BarrierResult<T>;

/**
 * An idempotency barrier: each saga or TCC call to a service takes effect at most once, and in the correct order.
 *
 * @typeParam Tx the service's local transaction.
 */
export interface CallBarrier<Tx> {
  /**
   * Runs `work` and stores its result as JSON in the same transaction, unless the call was already made.
   * @param key the step's `context.key`, as sent to the service
   * @throws QuorateError `STEP_REFUSED` if the call was cancelled before it arrived
   */
  once<T>(key: string, work: (tx: Tx) => Promise<T> | T): Promise<BarrierResult<T>>;
}

/** What a call does, by the last part of its key. */
export type CallOperation = "run" | "compensate" | "try" | "confirm" | "cancel";

/** A key taken apart. */
export interface ParsedCallKey {
  readonly branch: string;
  readonly operation: CallOperation;
  /** What it undoes; null: it undoes nothing. */
  readonly undoes: CallOperation | null;
}

const UNDOES: Readonly<Record<CallOperation, CallOperation | null>> = {
  run: null,
  compensate: "run",
  try: null,
  confirm: null,
  cancel: "try",
};
/** Rows have room for so many characters of a branch; an id of 60 Chinese characters gives more. */
const MAX_BRANCH_LENGTH = 500;
const TRUNCATED_PREFIX_LENGTH = 400;

/** @throws QuorateError `INVALID_ARGUMENT` */
export async function parseCallKey(key: string): Promise<ParsedCallKey> {
  is.text(key, "barrier.once", "key");
  const at = key.lastIndexOf("/");
  const operation = key.slice(at + 1);
  if (at <= 0 || !Object.hasOwn(UNDOES, operation)) {
    throw invalidArgument(`invalid idempotency key ${JSON.stringify(key)}: pass the step's context.key`);
  }
  const known = operation as CallOperation;
  return { branch: await shortenBranch(key.slice(0, at)), operation: known, undoes: UNDOES[known] };
}

/** What is too long ends with its hash, behind a character that no key of a step has. */
async function shortenBranch(branch: string): Promise<string> {
  if (branch.length <= MAX_BRANCH_LENGTH) return branch;
  return `${branch.slice(0, TRUNCATED_PREFIX_LENGTH)}#${await sha256(new TextEncoder().encode(branch))}`;
}

/** For a try that comes after its cancel. */
export function cancelledBefore({ branch, operation }: ParsedCallKey): QuorateError {
  return refused(`${operation} of ${branch} arrived after its compensation, so it was rejected and had no effect`);
}

/** For a row that a barrier did not write. */
export function malformedRow(key: string, found: unknown): QuorateError {
  return new QuorateError(
    "MALFORMED",
    GrpcStatus.dataLoss,
    `the barrier row for ${key} has the invalid value ${JSON.stringify(found)}: check for other writers`,
  );
}
