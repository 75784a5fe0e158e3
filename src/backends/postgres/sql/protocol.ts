/** The values that the client shares with the SQL in `routines/`. Running clients rely on them, so none may change. */

/** The kinds of step in `read` and `apply`. */
export const STEP = {
  compare: 0,
  compareRange: 1,
  read: 2,
  specialRead: 3,
  put: 4,
  deleteRange: 5,
  /** A put of a key that the transaction's comparisons prove to be absent. */
  insert: 6,
  deleteKey: 7,
} as const;
/** The bits of an operation's flags. Higher bits hold a read's count limit, or a write's position in the request. */
export const FLAG = { keysOnly: 1, leasedOnly: 2, prevKv: 1, keepValue: 2, keepLease: 4 } as const;
export const FLAG_BITS = 3;
/** Added to the test of a comparison over a range, which may then ignore keys without a lease. */
export const TEST_LEASED_ONLY = 32;

/** A key's weight is its size plus this, so that one limit bounds both rows and bytes. */
export const KEY_WEIGHT = 1_024;
/** The weight at which work that can be divided releases the write lock. */
export const STEP_WEIGHT: number = 8 << 20;

/** The longest result of `log_prefix`. */
export const MAX_PREFIX_BYTES = 200;
/** `changes` stops at the first revision after this many bytes. */
export const MAX_CHANGES_BYTES: number = 2 << 20;
/** `compact_by_age` keeps at least this many revisions. */
export const MIN_REVISIONS_KEPT = 1_000;

/** The state of routing in a response of `poll`. */
export const ROUTING = { suspended: 1, on: 2 } as const;
/** The first character of a routed notification. Base64 follows. */
export const PAYLOAD = {
  /** A log row that is durable. */
  durable: "=",
  /** A log row that a failover may still lose. */
  unconfirmed: "~",
  /** Only the prefix of a log row. */
  prefix: "?",
} as const;

/** The SQLSTATEs that a guard raises in the user's transaction. */
export const GUARD_RAISED = {
  failed: "QR020",
  noTransaction: "QR021",
  otherCluster: "QR022",
  standby: "QR023",
} as const;
/** A transaction-local setting. A later statement sees it only if both run in one transaction. */
export const TRANSACTION_MARK = "quorate.in_transaction";
/** What `guard` returns if it needs no confirmation. */
export const HELD = "held";
/** What `check_guards` returns. */
export const CHECKED = { held: 0, lost: 1, notGuardedHere: 2 } as const;

/** What `completion_state` returns. */
export const COMPLETION = { rolledBack: 0, committed: 1, open: 2 } as const;
/** The most rows that `sweep_completions` deletes. */
export const COMPLETIONS_PER_SWEEP = 5_000;

/** The format of the inbox's rows that this client writes and moves. */
export const ROW_VERSION = 1;
/** The most bytes of one row's content. A batch also ends at the row that reaches this size. */
export const MAX_ROW_BYTES = 1_000_000;
