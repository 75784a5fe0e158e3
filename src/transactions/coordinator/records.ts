/**
 * The keys that the coordinator stores:
 *
 *     txn/realm             the coordinator ID, which is part of every transaction name
 *     txn/owner/<lease>     exists while a coordinator is alive; attached to its session's lease
 *     txn/slot/<slot>       a slot's log as one record: the decision that some participants have not acknowledged
 *     txn/outcome/<name>    an abort (abort-log.ts), or an operator's decision
 *     txn/audit/<time>-…    a batch of transaction outcomes; expires
 *     txn/mark/<lease>.<n>  markers that reveal the outcome of a write whose response was lost
 *     txn/restored/…        the ID and slots of the store that this one was restored from (restored-log.ts)
 *
 * A store that is a participant also has `txn/branch/`, `txn/write/`, `txn/read/` and `txn/range/` (store/layout.ts).
 */

import { parseJson } from "../../client/kv/codec.ts";
import { byteStringOfText, bytesOf } from "../../shared/wire/byte-string.ts";
import { REALM_KEY, SLOTS } from "../../shared/wire/coordinator-keys.ts";
import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";
import { malformed } from "../errors.ts";
import type { TransactionName } from "../participant.ts";
import type { Epoch, Outcome } from "../protocol/machine.ts";
import type { TwoPhaseCoordinatorDurable } from "../protocol/two-phase/contract.ts";

export { REALM_KEY, SLOTS };
export const OWNERS: ByteString = "txn/owner/";
const OUTCOMES: ByteString = "txn/outcome/";
export const AUDIT: ByteString = "txn/audit/";
export const MARKERS: ByteString = "txn/mark/";

/** A participant's recorded vote in two-phase commit. */
export type RecordedVote = "yes" | "readOnly" | "no" | "none";

/** Details for operators about a transaction that is slow, or decided but not yet applied by every participant. */
export interface RecordedTransaction {
  readonly epoch: Epoch;
  /** When the transaction began, in Unix milliseconds. */
  readonly since: number;
  /** Votes by participant name. */
  readonly votes: Readonly<Record<string, RecordedVote>>;
  readonly protocol: "2pc" | "3pc";
}

/** The stored state of one coordinator log slot. */
export interface SlotRecord {
  /**
   * The lease ID of the owning session, in hexadecimal. Null once the slot is abandoned; no further decision can then
   * be stored in it.
   */
  readonly owner: string | null;
  readonly durable: TwoPhaseCoordinatorDurable;
  /** The transaction of `durable.decision`, or one that is slow to prepare. Used for listing and manual resolution. */
  readonly about: RecordedTransaction | null;
  /** The epoch of the slot's last committed transaction, or 0 if there is none. */
  readonly committed: Epoch;
}

/** A transaction's outcome, and the role that decided it. */
export interface OutcomeRecord {
  readonly outcome: Outcome;
  /** Unix time, ms. */
  readonly at: number;
  readonly by: "coordinator" | "recovery" | "operator";
  /** The operator's reason for the decision; otherwise empty. */
  readonly note: string;
}

/** One entry of the audit log. */
export interface AuditEntry {
  readonly name: TransactionName;
  readonly outcome: Outcome | "unknown";
  /** Unix time, ms. */
  readonly at: number;
  /**
   * The role that decided the outcome. `coordinator` is the process that ran the transaction. `recovery` is a recovery
   * pass in any process, including that one.
   */
  readonly by: "coordinator" | "recovery" | "operator";
  readonly votes: Readonly<Record<string, RecordedVote>>;
  /** Time from the start to the decision, in ms; null if unknown. */
  readonly tookMs: number | null;
  /** The cause of an abort or an unknown outcome, or the operator's reason for the decision. */
  readonly note: string;
  /** The participants that failed or did not respond. Absent for conflicts and refusals, and in entries of 0.8. */
  readonly failed?: readonly string[];
  /** The errors of services' databases, by participant. These participants are in `failed`, even after a commit. */
  readonly errors?: Readonly<Record<string, string>>;
  /** The latest refusal of each other participant, also if the callback has caught it. */
  readonly refused?: Readonly<Record<string, string>>;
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

/** The prefix of the audit keys of a Unix time in ms. It is padded, so that the keys sort by time. */
export function auditKeyAt(at: number): ByteString {
  return `${AUDIT}${String(Math.round(at)).padStart(14, "0")}`;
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
