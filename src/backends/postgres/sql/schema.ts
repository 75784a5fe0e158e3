/** The name of Quorate's schema, and the identifiers that are derived from it. */
import { createHash } from "node:crypto";
import { type Rule, rule } from "../../../shared/arguments/check.ts";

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
    // Compaction uses the key in between, and shared writes the one after these.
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
  responseTooLarge: "QR008",
} as const;

/** The SQLSTATE of a write to a sealed schema. */
export const SEALED = "42Q01";

/** The SQLSTATE of a role that may not wait for a flush. Its write has already committed. */
export const FLUSH_DENIED = "QF001";

/** Returns SQL for a third less text than a `bytea` column has. It starts with `\b`, as no such column does. */
export function asBase64(bytes: string): string {
  return `chr(92) || 'b' || encode(${bytes}, 'base64')`;
}

/** Returns the expression that sends a notification, unless the schema has that turned off. */
export function notify(s: string, channel: string, payload: string): string {
  return `CASE WHEN ${s}.notifies() THEN pg_notify('${channel}', ${payload})::text END`;
}
