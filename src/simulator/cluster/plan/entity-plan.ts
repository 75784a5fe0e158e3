/** The plan of the entities workload (`quorate simulate --entities`). */

export interface EntityPlan {
  /** The number of accounts in each of the two stores. */
  readonly accounts: number;
  /** The maximum number of concurrent calls and transfers of a client. */
  readonly atOnce: number;
  /** The fraction of operations that are transactions. */
  readonly transfers: number;
  /** The maximum extra latency of a call to the second (prefixed) store. */
  readonly annexMs: number;
  /** The error of each client's wall clock. */
  readonly wallShiftsMs: readonly number[];
}
