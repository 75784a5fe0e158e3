/** The name of Quorate's schema, and the identifiers that are derived from it. */
import { createHash } from "node:crypto";
import { type Rule, rule } from "../../../../shared/arguments/check.ts";

export const DEFAULT_SCHEMA = "quorate";
/** PostgreSQL truncates longer identifiers. */
const MAX_NAME_BYTES = 63;

/** `$` could end the dollar quoting of a function body, and PostgreSQL reserves the prefix `pg_`. */
export const schemaName: Rule = rule(
  `a name of 1 to ${MAX_NAME_BYTES} bytes without "$" or control characters, and not starting with "pg_"`,
  (name) =>
    typeof name === "string" && /^(?!pg_)[^$\p{Cc}\p{Cs}]+$/u.test(name) && Buffer.byteLength(name) <= MAX_NAME_BYTES,
);

export interface Schema {
  readonly name: string;
  /** The name as a quoted SQL identifier. */
  readonly id: string;
  /** The channel on which writes are announced. */
  readonly channel: string;
  /** The channel on which clients say more exactly what their next announcement covers. */
  readonly hintChannel: string;
  /** The key of the advisory lock that serializes writes. It also seeds the keys of this schema's other locks. */
  readonly writeLock: bigint;
  /** The key of the advisory lock that serializes upgrades. */
  readonly upgradeLock: bigint;
  /** The key of the advisory lock of the session that builds an index. */
  readonly indexLock: bigint;
}

/** @param name must satisfy `schemaName` */
export function schemaNamed(name: string): Schema {
  const digest = createHash("sha256").update(`quorate schema ${name}`).digest();
  const writeLock = digest.readBigUInt64BE() >> 2n;
  return {
    name,
    id: `"${name.replaceAll('"', '""')}"`,
    channel: `quorate_${digest.toString("hex", 0, 12)}`,
    hintChannel: `quorate_${digest.toString("hex", 0, 12)}_hints`,
    writeLock,
    // Compaction uses the key in between.
    upgradeLock: writeLock + 2n,
    indexLock: writeLock + 3n,
  };
}

/** The SQLSTATEs that Quorate's functions raise. Each means that the statement had no effect. */
export const RAISED = {
  needsRecovery: "QR001",
  guarded: "QR002",
  leaseNotFound: "QR003",
  leaseExists: "QR004",
  keyNotFound: "QR005",
  compacted: "QR006",
  futureRevision: "QR007",
} as const;

/** The SQLSTATE of a write to a sealed schema. In class 42, clients of 0.6 also report it without a retry. */
export const SEALED = "42Q01";

/** The SQLSTATE of a role that may not wait for a flush. Its write has already committed. */
export const FLUSH_DENIED = "QF001";

/**
 * Function settings that force index scans and nested loops. The statistics of a queue are always out of date, so the
 * planner would choose sequential scans for tables that were empty a moment ago.
 */
export const PINNED_PLANS = `SET plan_cache_mode = force_generic_plan SET enable_seqscan = off
  SET enable_bitmapscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_material = off
  SET enable_memoize = off SET jit = off`;

/** Begins a procedure that takes the write lock, after which it needs a new snapshot for each statement. */
export const USE_READ_COMMITTED = `IF current_setting('transaction_isolation') <> 'read committed' THEN
    COMMIT;
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
  END IF;`;

/** Returns SQL for a third less text than a `bytea` column has. It starts with `\b`, as no such column does. */
export function asBase64(bytes: string): string {
  return `chr(92) || 'b' || encode(${bytes}, 'base64')`;
}
