/**
 * The history of the distributed transactions workload: what each transaction read and tried to write, and the outcome
 * reported to its client. The actual outcomes are in the reference history and the logs of the simulated databases.
 */
import type { EventTime, ReferenceHistory, Violation } from "../history.ts";
import type { SagaHistory } from "./saga-history.ts";
import type { Balance, DatabaseEntry } from "./sim-database-state.ts";

/** The participant names of the two stores: the coordinator's own and the prefixed one ("annex"). */
export const STORE = "kv";
export const OTHER_STORE = "annex";
/** The key prefix of accounts in the stores. */
export const ACCOUNTS = "account/";

/** One version of an account that a transaction read. */
export interface AccountRead {
  readonly participant: string;
  readonly account: string;
  /** The transaction that wrote this version, or null if the account had never been written. */
  readonly by: string | null;
}

export interface AccountWrite {
  readonly participant: string;
  readonly account: string;
  readonly balance: Balance;
}

/** One attempt at a transaction. Each attempt has a unique name. */
export interface Transfer {
  readonly name: string;
  readonly program: string;
  readonly reads: readonly AccountRead[];
  readonly writes: readonly AccountWrite[];
  readonly began: EventTime;
  /** When the outcome was reported to the client, or null if it never was. */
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
  /** The document or source file that defines the property. */
  readonly source: string;
  check(history: TransactionHistory, reference: ReferenceHistory): Violation | null;
}
