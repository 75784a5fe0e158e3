/**
 * What programs saw that change several places together: what each transaction read and was to write, and what they were
 * told of its end. What really became of it says each place: the cluster's one history, and the books of the vaults.
 */
import type { EventTime, ReferenceHistory, Violation } from "../history.ts";
import type { SagaHistory } from "./saga-history.ts";
import type { Balance, DatabaseEntry } from "./sim-database-state.ts";

/** By which the participants that are stores are known: the coordinator's own, and the other one. */
export const STORE = "kv";
export const OTHER_STORE = "annex";
/** Accounts are below it, in stores. */
export const ACCOUNTS = "account/";

/** One version of an account that a transaction read. */
export interface AccountRead {
  readonly participant: string;
  readonly account: string;
  /** Who had written it; null: nobody. */
  readonly by: string | null;
}

export interface AccountWrite {
  readonly participant: string;
  readonly account: string;
  readonly balance: Balance;
}

/** One attempt at a transaction, with a name of its own. */
export interface Transfer {
  readonly name: string;
  readonly program: string;
  readonly reads: readonly AccountRead[];
  readonly writes: readonly AccountWrite[];
  readonly began: EventTime;
  /** When its program was told how it ended; null: it was not. */
  ended: EventTime | null;
  reported: "nothing" | "committed" | "aborted" | "unknown";
}

export interface DatabaseHistory {
  readonly name: string;
  readonly entries: readonly DatabaseEntry[];
}

export interface TransactionHistory {
  readonly transfers: readonly Transfer[];
  readonly databases: readonly DatabaseHistory[];
  readonly sagas: SagaHistory;
}

export interface TransactionChecker {
  readonly name: string;
  /** Where the property is defined. */
  readonly source: string;
  check(history: TransactionHistory, truth: ReferenceHistory): Violation | null;
}
