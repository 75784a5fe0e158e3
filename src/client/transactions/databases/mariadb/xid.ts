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
 * The format ID of a three-phase branch is a checksum of the database that holds its record. XA RECOVER is server-wide, and
 * recovery in another database would otherwise find the branch without a record and abort it.
 */
import { isThreePhase } from "../../names.ts";
import type { TransactionName } from "../../participant.ts";

/** Quorate's XA format ID for two-phase branches: the ASCII bytes "QRMT" as a number. */
const FORMAT_ID = 0x51524d54;
/** The maximum number of digits in a 32-bit connection ID. */
const MAX_THREAD_ID_DIGITS = 10;

export const MAX_NAME_LENGTH: number = 64 - "#".length - MAX_THREAD_ID_DIGITS;

/** Selects the format ID of three-phase branches, which must fit in 31 bits. */
export const THREE_PHASE_FORMAT = "SELECT CRC32(COALESCE(DATABASE(), '')) >> 1 AS id";

export interface Xid {
  readonly transaction: TransactionName;
  readonly participant: string;
  readonly thread: number;
  /** Set for three-phase branches only. */
  readonly formatId?: number | undefined;
}

/** Formats an XID for an XA statement. The names have been validated, so they need no escaping. */
export function xidText({ transaction, participant, thread, formatId = FORMAT_ID }: Xid): string {
  return `'${transaction}','${participant}#${thread}',${formatId}`;
}

/** A row of `XA RECOVER`. */
export interface RecoverRow {
  readonly formatID: number | string;
  readonly gtrid_length: number | string;
  /** The concatenated gtrid and bqual, as bytes or as a string with one character per byte. */
  readonly data: Uint8Array | string;
}

/** Parses a row of `XA RECOVER`. Returns null if the branch belongs to another transaction manager. */
export function xidOf({ formatID, gtrid_length, data }: RecoverRow): Xid | null {
  const text = typeof data === "string" ? data : new TextDecoder("latin1").decode(data);
  const [participant, thread] = text.slice(Number(gtrid_length)).split("#");
  if (participant === undefined || thread === undefined || !/^\d+$/.test(thread)) return null;
  const xid = { transaction: text.slice(0, Number(gtrid_length)), participant, thread: Number(thread) };
  if (isThreePhase(xid.transaction)) return { ...xid, formatId: Number(formatID) };
  return Number(formatID) === FORMAT_ID ? xid : null;
}
