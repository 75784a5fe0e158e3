/**
 * Defines the types and expected balances for a transfer across three participants whose coordinator is killed at a
 * chosen point.
 */

/** One of the writes that the coordinator makes to a participant. */
export type Step = "record" | "prepare" | "preCommit" | "commit";

/**
 * The steps that have taken effect in PostgreSQL, MariaDB and the store, in that order, when the coordinator is killed.
 */
export type KillPoint = readonly [readonly Step[], readonly Step[], readonly Step[]];

export interface CoordinatorSettings {
  readonly cluster: readonly string[];
  readonly postgresPort: number;
  readonly mariadbPort: number;
  /** Endpoints of the third participant, or null if it is the coordinator's own cluster. */
  readonly store: readonly string[] | null;
  readonly transfers: readonly { readonly account: number; readonly point: KillPoint }[];
}

/** An account's balances in the three participants, by outcome. The total is 300 either way. */
export const BALANCES = { aborted: [100, 100, 100], committed: [70, 110, 120] } as const;
