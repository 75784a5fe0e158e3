/**
 * What XA knows a branch by:
 *
 *     format id    Quorate's: branches of others are left alone
 *     gtrid        the transaction                                       at most 64 bytes
 *     bqual        <participant>#<the server's number of the session>    at most 64 bytes
 *
 * A server knows a branch once, and several of its databases may take part in one transaction: hence the participant. A
 * prepared branch of a living session can be ended by that session alone (MariaDB). The session's number tells
 * operators which one that is. Quorate finds the session by its lock (`owner-lock.ts`), never by the number.
 *
 * The format ID of a three-phase branch is a checksum of the database that holds its record. XA RECOVER is server-wide, and
 * recovery in another database would otherwise find the branch without a record and abort it.
 */
import { isThreePhase } from "../../names.ts";
import type { TransactionName } from "../../participant.ts";

/** "QRMT", as a number. */
const FORMAT_ID = 0x51524d54;
/** Of numbers of sessions: 32 bits. */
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

/** As it stands in statements. Names are checked before, nothing in them needs quotes of its own. */
export function xidText({ transaction, participant, thread, formatId = FORMAT_ID }: Xid): string {
  return `'${transaction}','${participant}#${thread}',${formatId}`;
}

/** A row of `XA RECOVER`. */
export interface RecoverRow {
  readonly formatID: number | string;
  readonly gtrid_length: number | string;
  /** gtrid and bqual, bytes or text of one byte a character. */
  readonly data: Uint8Array | string;
}

/** Null: of somebody else. */
export function xidOf({ formatID, gtrid_length, data }: RecoverRow): Xid | null {
  const text = typeof data === "string" ? data : new TextDecoder("latin1").decode(data);
  const [participant, thread] = text.slice(Number(gtrid_length)).split("#");
  if (participant === undefined || thread === undefined || !/^\d+$/.test(thread)) return null;
  const xid = { transaction: text.slice(0, Number(gtrid_length)), participant, thread: Number(thread) };
  if (isThreePhase(xid.transaction)) return { ...xid, formatId: Number(formatID) };
  return Number(formatID) === FORMAT_ID ? xid : null;
}
