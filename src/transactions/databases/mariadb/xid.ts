/**
 * The XID that identifies a branch in XA:
 *
 *     format ID    Quorate's own, so that other managers' branches are ignored
 *     gtrid        the transaction name              at most 64 bytes
 *     bqual        <participant>#<connection ID>     at most 64 bytes
 *
 * An XID must be unique per server, and several databases of one server may join the same transaction, so it includes
 * the participant. On MariaDB, only the preparing session can finish a branch while that session is connected. The
 * connection ID shows operators which session that is. Quorate finds the session by its lock (`owner-lock.ts`), never
 * by this ID.
 *
 * A three-phase XID also has a checksum of the database that holds its record. XA RECOVER is server-wide, and recovery
 * in another database would otherwise find the branch without a record and abort it. On MariaDB, and up to version 0.3,
 * the checksum is the format ID. On MySQL it replaces the connection ID, because MySQL's crash recovery loses branches
 * if format IDs differ. docs/internals/database-sessions.md explains that defect, and why the padding of
 * every XID on MySQL avoids it. Branches that earlier releases prepared there can be unpadded, so `xidOf` reads those too.
 */
import { isThreePhase } from "../../names.ts";
import type { TransactionName } from "../../participant.ts";

/** Quorate's XA format ID: the ASCII bytes "QRMT" as a number. */
const FORMAT_ID = 0x51524d54;
const PADDED_FORMAT_ID = 0x7fffffff;
/** The maximum length of a gtrid or a bqual. */
const PART_BYTES = 64;
/** The first bytes of a padded gtrid, which make it sort after other XIDs of the maximum length. */
const PADDED_PREFIX: readonly number[] = [0xff, 0xff, 0xff];
/** The maximum number of digits in a 32-bit connection ID. */
const MAX_THREAD_ID_DIGITS = 10;
/** Added to a checksum that replaces the connection ID, so that it differs from every connection ID. */
const CHECKSUM_OFFSET = 2 ** 32;

export const MAX_NAME_LENGTH: number = PART_BYTES - "#".length - MAX_THREAD_ID_DIGITS;

/** Selects the 31-bit checksum of the default database. */
export const DATABASE_CHECKSUM = "SELECT CRC32(COALESCE(DATABASE(), '')) >> 1 AS id";

export interface Xid {
  readonly transaction: TransactionName;
  readonly participant: string;
  /** The connection ID, or `CHECKSUM_OFFSET` plus the database's checksum. */
  readonly thread: number;
  /** The format ID of a three-phase XID that is not padded. Default: Quorate's own. */
  readonly formatId?: number | undefined;
  readonly isPadded?: boolean;
}

/** @param checksum the database's checksum for a three-phase branch, and undefined for a two-phase one */
export function newXid(
  branch: Pick<Xid, "transaction" | "participant" | "thread">,
  checksum: number | undefined,
  layout: "mariadb" | "mysql",
): Xid {
  if (layout === "mariadb") return { ...branch, formatId: checksum };
  const thread = checksum === undefined ? branch.thread : CHECKSUM_OFFSET + checksum;
  return { ...branch, thread, isPadded: true };
}

/** Returns the database's checksum in a three-phase XID of any layout, and undefined for a two-phase XID. */
export function checksumOf({ transaction, thread, formatId }: Xid): number | undefined {
  return isThreePhase(transaction) && thread >= CHECKSUM_OFFSET ? thread - CHECKSUM_OFFSET : formatId;
}

/** Formats an XID for an XA statement. The names have been validated, so they need no escaping. */
export function xidText({ transaction, participant, thread, formatId = FORMAT_ID, isPadded }: Xid): string {
  const bqual = `${participant}#${thread}`;
  if (isPadded !== true) return `'${transaction}','${bqual}',${formatId}`;
  const name = transaction.padStart(PART_BYTES - PADDED_PREFIX.length, "~");
  const gtrid = Buffer.from([...PADDED_PREFIX, ...Buffer.from(name)]).toString("hex");
  return `X'${gtrid}','${bqual.padEnd(PART_BYTES, "~")}',${PADDED_FORMAT_ID}`;
}

/** A row of `XA RECOVER`. */
export interface RecoverRow {
  readonly formatID: number | string;
  readonly gtrid_length: number | string;
  /** The concatenated gtrid and bqual, as bytes or as a string with one character per ASCII byte. */
  readonly data: Uint8Array | string;
}

/** Parses a row of `XA RECOVER`. Returns null if the branch belongs to another transaction manager. */
export function xidOf({ formatID, gtrid_length, data }: RecoverRow): Xid | null {
  const text = typeof data === "string" ? data : new TextDecoder("latin1").decode(data);
  if (Number(formatID) === PADDED_FORMAT_ID && Number(gtrid_length) === PART_BYTES) return paddedXidOf(text);
  const [participant, thread] = text.slice(Number(gtrid_length)).split("#");
  if (participant === undefined || thread === undefined || !/^\d+$/.test(thread)) return null;
  const xid = { transaction: text.slice(0, Number(gtrid_length)), participant, thread: Number(thread) };
  if (isThreePhase(xid.transaction)) return { ...xid, formatId: Number(formatID) };
  return Number(formatID) === FORMAT_ID ? xid : null;
}

function paddedXidOf(text: string): Xid | null {
  // Count from the end, because the decoding of the prefix depends on the connection's character set.
  const [, transaction] = /([a-z0-9-]+)$/.exec(text.slice(0, -PART_BYTES)) ?? [];
  const [, participant, thread] = /^([\w./-]+)#(\d+)~*$/.exec(text.slice(-PART_BYTES)) ?? [];
  if (transaction === undefined || participant === undefined) return null;
  return { transaction, participant, thread: Number(thread), isPadded: true };
}
