/** Options of distributed transactions. */

import type { CallOptions } from "../client/connection/store.ts";
import { FENCING_ADVICE } from "../client/kv/transaction.ts";
import { MISPLACED, type Spec } from "../shared/arguments/check.ts";
import * as is from "../shared/arguments/rules.ts";

/** Settings for all distributed transactions of a `Quorate` client. */
export interface TransactionsOptions {
  /** Interval between recovery passes for other processes' in-doubt transactions, in ms; default 10 s. */
  readonly sweepMs?: number;
  /**
   * How long transaction outcomes are retained, in ms; default one hour. 0 disables the audit log.
   *
   * A record names the participants that failed, refused or did not respond, with up to 200 characters of their errors.
   * It also has the reason for a cancellation, and the message of an abort's cause.
   */
  readonly auditMs?: number;
  /** How long background recovery leaves a prepared three-phase transaction to its coordinator, in ms; default 5 s. */
  readonly takeoverMs?: number;
}

export const TRANSACTIONS: Spec<TransactionsOptions> = {
  sweepMs: is.positiveLimit,
  auditMs: is.duration,
  takeoverMs: is.duration,
};

/** Options of one distributed transaction. */
export interface GlobalTransactionOptions extends CallOptions {
  /**
   * The commit protocol; default `"2pc"`. With `"3pc"`, a majority of the participants can finish the transaction while
   * this process and its cluster are down.
   */
  readonly protocol?: "2pc" | "3pc";
  /**
   * Time allowed from the start to the commit decision, in ms, for all attempts together; default 30 s. On timeout, the
   * transaction aborts.
   */
  readonly timeoutMs?: number;
  /** Maximum number of attempts when the transaction fails with `CONFLICT`, or with an error that wraps a deadlock; default 1. */
  readonly attempts?: number;
}

const ISOLATION = "set it for each database: tx.on(db, { isolation })";

export const RUN: Spec<GlobalTransactionOptions> = {
  ...is.CALL,
  protocol: is.oneOf("2pc", "3pc"),
  attempts: is.integer(1),
  [MISPLACED]: { ...FENCING_ADVICE, isolation: ISOLATION, isolationlevel: ISOLATION },
};
