/**
 * What the coordinator keeps in its store:
 *
 *     txn/realm             names this store, in all names that it coordinates
 *     txn/owner/<lease>     a coordinator that lives: a key of its session's lease
 *     txn/slot/<slot>       a slot's log, folded: decisions that not everybody is known to have carried out
 *     txn/outcome/<name>    an abort (abort-log.ts), or an operator's decision
 *     txn/audit/<time>-…    how transactions ended, some of them together; kept for a time
 *     txn/mark/<lease>.<n>  of writes whose answers may be lost
 *
 * Participants that are stores have `txn/branch/`, `txn/write/`, `txn/read/`, `txn/range/` beside (store/layout.ts).
 */

import { byteStringOfText, bytesOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { parseJson } from "../../kv/codec.ts";
import { malformed } from "../errors.ts";
import type { TransactionName } from "../participant.ts";
import type { Epoch, Outcome } from "../protocol/machine.ts";
import type { TwoPhaseCoordinatorDurable } from "../protocol/two-phase/contract.ts";

export const REALM_KEY: ByteString = "txn/realm";
export const OWNERS: ByteString = "txn/owner/";
export const SLOTS: ByteString = "txn/slot/";
const OUTCOMES: ByteString = "txn/outcome/";
export const AUDIT: ByteString = "txn/audit/";
export const MARKERS: ByteString = "txn/mark/";

/** A participant's recorded vote in two-phase commit. */
export type RecordedVote = "yes" | "readOnly" | "no" | "none";

/** A transaction that takes long, or is decided and not yet carried out everywhere, as an operator sees it. */
export interface RecordedTransaction {
  readonly epoch: Epoch;
  /** When its work began; Unix time, ms. */
  readonly since: number;
  /** By the participants' names. */
  readonly votes: Readonly<Record<string, RecordedVote>>;
  readonly protocol: "2pc" | "3pc";
}

/** One slot. */
export interface SlotRecord {
  /** The lease of the session that owns it, in hexadecimal digits; null: it was given up, nobody decides in it any more. */
  readonly owner: string | null;
  readonly durable: TwoPhaseCoordinatorDurable;
  /** The transaction of `durable.decision`, or one that is slow to prepare. Used for listing and manual resolution. */
  readonly about: RecordedTransaction | null;
  /** The last one that was committed; 0: none. */
  readonly committed: Epoch;
}

/** How a transaction ended, and who says so. */
export interface OutcomeRecord {
  readonly outcome: Outcome;
  /** Unix time, ms. */
  readonly at: number;
  readonly by: "coordinator" | "recovery" | "operator";
  /** What the operator gave as a reason. */
  readonly note: string;
}

/** One line of the audit. */
export interface AuditEntry {
  readonly name: TransactionName;
  readonly outcome: Outcome | "unknown";
  /** Unix time, ms. */
  readonly at: number;
  /** `coordinator`: the process that ran it; `recovery`: another one, or a later life. */
  readonly by: "coordinator" | "recovery" | "operator";
  readonly votes: Readonly<Record<string, RecordedVote>>;
  /** From its beginning to its decision, ms; null: not known. */
  readonly tookMs: number | null;
  /** Why it was aborted; what the operator gave as a reason. */
  readonly note: string;
}

export function slotKey(slot: string): ByteString {
  return `${SLOTS}${slot}`;
}

export function ownerKey(lease: string): ByteString {
  return `${OWNERS}${lease}`;
}

export function outcomeKey(name: TransactionName): ByteString {
  return `${OUTCOMES}${name}`;
}

export function encodeRecord(record: SlotRecord | OutcomeRecord | readonly AuditEntry[]): ByteString {
  return byteStringOfText(JSON.stringify(record));
}

type KeyAndValue = Pick<KeyValue, "key" | "value">;

/** @throws QuorateError `MALFORMED` */
export function slotRecordOf(kv: KeyValue): SlotRecord {
  const record = parseRecord<SlotRecord>(kv);
  const { durable } = record;
  if (typeof durable?.reserved !== "number" || durable.decision === undefined) throw malformed(kv.key);
  return record;
}

/** @throws QuorateError `MALFORMED` */
export function outcomeRecordOf(kv: KeyValue): OutcomeRecord {
  const record = parseRecord<OutcomeRecord>(kv);
  if (record.outcome !== "committed" && record.outcome !== "aborted") throw malformed(kv.key);
  return record;
}

/** @throws QuorateError `MALFORMED` */
export function auditEntriesOf(kv: KeyAndValue): readonly AuditEntry[] {
  const entries = parseRecord<readonly AuditEntry[]>(kv);
  if (!Array.isArray(entries)) throw malformed(kv.key);
  return entries;
}

function parseRecord<T extends object>({ key, value }: KeyAndValue): T {
  try {
    const record = parseJson(bytesOf(value));
    if (typeof record === "object" && record !== null) return record as T;
  } catch (error) {
    throw malformed(key, error);
  }
  throw malformed(key);
}
