/** Defines transfers, and the messages in which workers report them to the test. Each message is one line of JSON. */

/** The participants that hold accounts. */
export const PARTICIPANTS = ["postgres", "mariadb", "kv"] as const;

export type ParticipantName = (typeof PARTICIPANTS)[number];

export const ACCOUNTS_PER_PARTICIPANT = 24;
export const INITIAL_BALANCE = 1_000;

/** A change to one account's balance: a credit if `delta` is positive, a debit if it is negative. */
export interface Move {
  readonly participant: ParticipantName;
  readonly account: number;
  readonly delta: number;
}

/** A set of balance changes that sum to 0. Each participant records the transfer's ID in the same transaction. */
export interface Transfer {
  readonly id: string;
  readonly moves: readonly Move[];
}

/** The outcome of a transfer, as its worker saw it. */
export type Outcome = "committed" | "aborted" | "unknown";

export type WorkerMessage =
  | { readonly type: "ready" }
  | { readonly type: "begins"; readonly transfer: Transfer }
  | { readonly type: "ended"; readonly id: string; readonly outcome: Outcome; readonly cause: string }
  /** The worker got an unexpected error. */
  | { readonly type: "broken"; readonly message: string };
