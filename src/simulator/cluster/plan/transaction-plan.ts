/** The plan of the distributed transactions workload (`quorate simulate --transactions`). */

export const transactionNames = ["transfers", "sagas"] as const;
export type TransactionName = (typeof transactionNames)[number];

export interface TransactionPlan {
  /**
   * The number of simulated databases, each on its own machine. They take part in transactions alongside the two
   * stores.
   */
  readonly vaults: number;
  /** The maximum extra latency of a call to the second (prefixed) store. */
  readonly annexMs: number;
  /** The number of accounts per participant. */
  readonly accounts: number;
  /** The maximum number of concurrent transfers per client. */
  readonly atOnce: number;
  /** The maximum number of participants in one transfer. */
  readonly mostPlaces: number;
  /** The maximum number of attempts per transaction. Passed to `GlobalTransactionOptions`. */
  readonly attempts: number;
  readonly timeoutMs: number;
  /** The fraction of transfers that use pessimistic locking. */
  readonly pessimistic: number;
  /** The fraction of transfers that are replaced by a pair of transactions prone to write skew. */
  readonly crossing: number;
  /** The fraction of transfers whose callback throws. */
  readonly failing: number;
  /** The fraction of database calls whose request or response is lost. */
  readonly lost: number;
  /** The fraction of database calls whose request is delivered again later. */
  readonly repeated: number;
  /** The interval between recovery passes, in ms. Passed to `TransactionsOptions`. */
  readonly sweepMs: number;
  readonly auditMs: number;
  readonly takeoverMs?: number;
  /** Absent if all transactions use two-phase commit. */
  readonly threePhase?: ThreePhasePlan;
}

export interface ThreePhasePlan {
  /** The fraction of transfers that use three-phase commit. */
  readonly share: number;
  /**
   * The fraction of transfers that may include the stores. The rest use only databases, and continue while the cluster
   * is down.
   */
  readonly withStores: number;
  /** The sweep interval and call timeout of each client's standalone recovery. */
  readonly recoveryMs: number;
  readonly callTimeoutMs: number;
}
