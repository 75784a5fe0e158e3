/** What is moved, and what workers say of it: one JSON value a line. */

/** Where accounts are. */
export const PARTICIPANTS = ["postgres", "mariadb", "kv"] as const;

export type ParticipantName = (typeof PARTICIPANTS)[number];

export const ACCOUNTS_PER_PARTICIPANT = 24;
export const INITIAL_BALANCE = 1_000;

/** What one account gets, or gives if it is negative. */
export interface Move {
  readonly participant: ParticipantName;
  readonly account: number;
  readonly delta: number;
}

/** A transfer: its moves come to 0. Each place that it touches notes its id with it. */
export interface Transfer {
  readonly id: string;
  readonly moves: readonly Move[];
}

/** What became of a transfer, as its worker was told. */
export type Outcome = "committed" | "aborted" | "unknown";

export type WorkerMessage =
  | { readonly type: "ready" }
  | { readonly type: "begins"; readonly transfer: Transfer }
  | { readonly type: "ended"; readonly id: string; readonly outcome: Outcome; readonly cause: string }
  /** Something happened that never should. */
  | { readonly type: "broken"; readonly message: string };
