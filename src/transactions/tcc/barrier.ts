/**
 * An idempotency barrier protects a service from duplicate, late and reordered calls. It writes one row per call, in
 * the same local transaction as the call's work.
 *
 *     try, run            the cancel's row exists ──────────────▶ refused: it would never be cancelled, or was undone
 *                         own row exists ───────────────────────▶ duplicate: return the stored result
 *     cancel, compensate  the try's row is missing ─────────────▶ empty: nothing to undo; insert the try's row
 *                         own row exists ───────────────────────▶ duplicate
 *                         the try was confirmed ────────────────▶ empty: no reservation is left
 *     confirm             the try was cancelled ────────────────▶ refused
 *                         own row exists ───────────────────────▶ duplicate
 *
 * Guarantees: each call takes effect at most once, a try that arrives after its cancel never runs, and a cancel without
 * a try is reported as `empty`. Rows are retained for a limited time, so a cancel without a try is refused instead
 * if its saga started before that time. The rows of a branch expire together. They can outlast the saga, so a call may come from a later
 * saga with the same ID, which must not take an undone step for a completed one.
 *
 * A call is identified by the idempotency key that sagas and TCC pass to each step:
 * `<kind>/<type>/<id>@<start time>/<step>/<operation>`.
 *
 * Source: the three TCC anomalies as Seata and DTM describe them. Inserting the try's row on a cancel is DTM's
 * technique.
 */

import { type StoredResult, withResult } from "../../client/codec/partial-result.ts";
import type { Stored } from "../../client/codec/stored.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import type { ClassRegistry } from "../../shared/arguments/classes.ts";
import * as is from "../../shared/arguments/rules.ts";
import { refused } from "../saga/errors.ts";
import { sha256 } from "../sha256.ts";

/**
 * The result of `CallBarrier.once`.
 *
 * - `done`: the work ran now; `duplicate`: it ran earlier, and the stored result is returned. Reading a part
 *   that was not stored throws `RESULT_NOT_STORED`.
 * - `empty`: there was nothing to compensate. If the original call has not arrived, it will be rejected.
 */
export type BarrierResult<T> =
  | { readonly did: "done"; readonly result: T }
  | { readonly did: "duplicate"; readonly result: Stored<T> }
  | { readonly did: "empty" };

/**
 * An idempotency barrier: each saga or TCC call to a service takes effect at most once, and in the correct order.
 *
 * @typeParam Tx the service's local transaction.
 */
export interface CallBarrier<Tx> {
  /**
   * Runs `work` and stores its result in the same transaction, unless the call was already made.
   * @param key the step's `context.key`, as sent to the service
   * @throws QuorateError `STEP_REFUSED` if the call was cancelled before it arrived, or if it undoes a call that the
   * barrier may have forgotten
   */
  once<T>(key: string, work: (tx: Tx) => Promise<T> | T): Promise<BarrierResult<T>>;
}

/** The operation of a call, which is the last segment of its key. */
export type CallOperation = "run" | "compensate" | "try" | "confirm" | "cancel";

/** A parsed idempotency key. */
export interface ParsedCallKey {
  readonly branch: string;
  readonly operation: CallOperation;
  /** The operation that this one undoes, or null. */
  readonly undoes: CallOperation | null;
  /** The operation after which this one is refused, or null. */
  readonly refusedAfter: CallOperation | null;
  /** When the saga started, in Unix milliseconds. Null if the key does not say. */
  readonly startedAt: number | null;
}

const UNDOES: Readonly<Record<CallOperation, CallOperation | null>> = {
  run: null,
  compensate: "run",
  try: null,
  confirm: null,
  cancel: "try",
};
const REFUSED_AFTER: Readonly<Record<CallOperation, CallOperation | null>> = {
  run: "compensate",
  compensate: null,
  try: "cancel",
  confirm: "cancel",
  cancel: null,
};
/** How long `storeBarrier` remembers a call by default. */
export const BARRIER_KEEP_MS = 604_800_000;
/** The width of a row's branch column. A percent-encoded ID can exceed it, for example with 60 Chinese characters. */
const MAX_BRANCH_LENGTH = 500;
const TRUNCATED_PREFIX_LENGTH = 400;
/** The type and the ID are percent-encoded, so they have no "/" or "@". */
const START_TIME = /\b(?:saga|tcc)\/[^/]+\/[^/@]+@([\d.]+)\/[^/]+\/[^/]+$/;

/** @throws QuorateError `INVALID_ARGUMENT` */
export async function parseCallKey(key: string): Promise<ParsedCallKey> {
  is.text(key, "barrier.once", "key");
  const at = key.lastIndexOf("/");
  const operation = key.slice(at + 1);
  if (at <= 0 || !Object.hasOwn(UNDOES, operation)) {
    throw invalidArgument(`invalid idempotency key ${JSON.stringify(key)}: pass the step's context.key`);
  }
  const known = operation as CallOperation;
  const startedAt = START_TIME.exec(key)?.[1];
  return {
    branch: await shortenBranch(key.slice(0, at)),
    operation: known,
    undoes: UNDOES[known],
    refusedAfter: REFUSED_AFTER[known],
    startedAt: startedAt === undefined ? null : Number(startedAt),
  };
}

/**
 * Truncates an overlong branch and appends "#" and its hash. Step keys never contain "#", so the result cannot collide
 * with one.
 */
async function shortenBranch(branch: string): Promise<string> {
  if (branch.length <= MAX_BRANCH_LENGTH) return branch;
  return `${branch.slice(0, TRUNCATED_PREFIX_LENGTH)}#${await sha256(new TextEncoder().encode(branch))}`;
}

export function duplicateOf<T>(key: string, stored: StoredResult, classes: ClassRegistry): BarrierResult<T> {
  return withResult({ did: "duplicate" }, "result", stored, {
    classes,
    description: `the result of ${key}`,
  }) as BarrierResult<T>;
}

/** The error for a try that arrives after its cancel. */
export function cancelledBefore({ branch, operation }: ParsedCallKey): QuorateError {
  return refused(
    `${operation} of ${branch} arrived after its compensation, so it was rejected and had no effect: to repeat a compensated saga, use a new ID, or leave out uniqueKeys: false`,
  );
}

/**
 * Checks a cancel or compensation that has found no row of the call that it undoes.
 * @param horizon the barrier has all rows that were written since this time
 * @throws QuorateError `STEP_REFUSED` if that row may have been deleted
 */
export function checkRemembered({ branch, undoes, startedAt }: ParsedCallKey, horizon: number): void {
  if (startedAt === null || startedAt >= horizon) return;
  throw refused(
    `the saga is older than the barrier's memory, so it cannot tell whether the ${undoes} took effect: check that, ` +
      `undo it manually if it did, and skip the step (${branch}; rows before ${new Date(horizon).toISOString()} may be deleted)`,
  );
}

/** The error for a row that was not written by a barrier. */
export function malformedRow(key: string, found: unknown): QuorateError {
  return new QuorateError(
    "MALFORMED",
    GrpcStatus.dataLoss,
    `the barrier row for ${key} has the invalid value ${JSON.stringify(found)}: check for other writers`,
  );
}
