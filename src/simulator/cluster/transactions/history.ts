/**
 * What programs saw that change several places together: what each transaction read and was to write, and what they were
 * told of its end. What really became of it says each place: the cluster's one history, and the books of the vaults.
 */
import type { Moment, Truth, Violation } from "../history.ts";
import type { SagaHistory } from "./saga-history.ts";
import type { Balance, VaultEntry } from "./sim-database-state.ts";

/** By which the participants that are stores are known: the coordinator's own, and the other one. */
export const STORE = "kv";
export const OTHER_STORE = "annex";
/** Accounts are below it, in stores. */
export const ACCOUNTS = "account/";

/** One version of an account that a transaction read. */
export interface AccountRead {
  readonly place: string;
  readonly account: string;
  /** Who had written it; null: nobody. */
  readonly by: string | null;
}

export interface AccountWrite {
  readonly place: string;
  readonly account: string;
  readonly balance: Balance;
}

/** One attempt at a transaction, with a name of its own. */
export interface Transfer {
  readonly name: string;
  readonly program: string;
  readonly reads: readonly AccountRead[];
  readonly writes: readonly AccountWrite[];
  readonly began: Moment;
  /** When its program was told how it ended; null: it was not. */
  ended: Moment | null;
  told: "nothing" | "committed" | "aborted" | "unknown";
}

export interface VaultHistory {
  readonly name: string;
  readonly entries: readonly VaultEntry[];
}

export interface TransactionHistory {
  readonly transfers: readonly Transfer[];
  readonly vaults: readonly VaultHistory[];
  readonly sagas: SagaHistory;
}

export interface TransactionChecker {
  readonly name: string;
  /** Where the property is defined. */
  readonly source: string;
  check(history: TransactionHistory, truth: Truth): Violation | null;
}
