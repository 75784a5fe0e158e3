/** The plan of the key-value workload: which clients a run has, and how often they perform each operation. */

/** The relative frequency of each operation. */
export interface OperationMix {
  readonly put: number;
  readonly get: number;
  readonly range: number;
  /** A range at an earlier revision. */
  readonly history: number;
  readonly serializable: number;
  readonly deleteRange: number;
  /** A put that succeeds only if the key is unchanged since the client read it. */
  readonly compareAndSet: number;
  /** A transaction over several keys. */
  readonly multi: number;
  readonly compact: number;
}

export interface WorkloadPlan {
  /** The number of clients that read and write. Each has one call in flight at a time. */
  readonly clients: number;
  /** Longest pause between two calls of one client. */
  readonly thinkMs: number;
  readonly keys: number;
  /** The size of each value. */
  readonly valueBytes: number;
  readonly mix: OperationMix;
  /** The client's timeout for each call. */
  readonly patienceMs: number;
  /** The number of clients that watch keys, and resume the watch when the stream breaks. */
  readonly watchers: number;
  /** The number of clients that read from the current or a deposed leader. */
  readonly readers: number;
  /** Clients that hold leases with keys, renew them for a while, then let them expire or revoke them. */
  readonly leaseholders: number;
  /**
   * Each lease gets two steps plus a random number of extra steps. This is the exclusive upper bound on the extra
   * steps.
   */
  readonly leaseSteps: number;
  /** Clients that compete for a lock and write to a guarded resource. */
  readonly lockers: number;
}
