/**
 * The lock and record keys of a store that participates in transactions:
 *
 *     txn/branch/<name>       a prepared branch: its buffered writes and the keys that it has locked
 *     txn/write/<key>         a write lock, whose value names the transaction; no other transaction may read or
 *                             change the key
 *     txn/read/<key>//<name>  a read lock; no other transaction may change the key
 *     txn/range/<name>        read locks on ranges
 *     txn/3pc/<name>          the record of a three-phase transaction
 *     txn/outbox/<name>       the tasks and messages of a committed transaction, until they are enqueued
 *     txn/reserved/<key>      an outbox will create this key, which holds the ID of a task or message
 *
 * The keys of a prepared branch remain until it commits or aborts. Locks taken before prepare are attached to the
 * branch's own lease. A local write that waits for readers also takes write locks on a lease (`kv/waiting-write.ts`).
 */

import type { KeyRange } from "../../client/kv/list-and-watch.ts";
import { BRANCHES, RANGES, READS, readLock } from "../../client/kv/lock-keys.ts";
import { prefixRange } from "../../client/kv/requests.ts";
import type { ByteString, KeyValue, LeaseId } from "../../shared/wire/kv.ts";
import { malformed } from "../errors.ts";
import type { TransactionName } from "../participant.ts";

export {
  BRANCHES,
  decodeRanges,
  encodeRanges,
  RANGES,
  readLock,
  writeLock,
  writeLocks,
} from "../../client/kv/lock-keys.ts";

/** The prefix of all lock and record keys. A transaction cannot write to application keys with this prefix. */
export const RESERVED: ByteString = "txn/";
export const RECORDS: ByteString = "txn/3pc/";
export const OUTBOXES: ByteString = "txn/outbox/";
const RESERVATIONS: ByteString = "txn/reserved/";

/** A buffered write. Null means that the key is deleted. */
export type BufferedWrite = { readonly value: ByteString; readonly lease: LeaseId } | null;

/** The buffered writes and read locks of a prepared branch. */
export interface BranchRecord {
  /** The name of the participant that prepared it. Absent in branches from before 0.9. */
  readonly participant?: string | undefined;
  readonly writes: ReadonlyMap<ByteString, BufferedWrite>;
  readonly reads: readonly ByteString[];
  readonly hasRanges: boolean;
  /** For a role that may not read `txn/range/` (`kv/prepared-locks.ts`). Records from before 0.12 lack it. */
  readonly ranges?: readonly KeyRange[] | undefined;
}

export function branchKey(name: TransactionName): ByteString {
  return `${BRANCHES}${name}`;
}

export function recordKey(name: TransactionName): ByteString {
  return `${RECORDS}${name}`;
}

export function outboxKey(name: TransactionName): ByteString {
  return `${OUTBOXES}${name}`;
}

export function reservationKey(key: ByteString): ByteString {
  return `${RESERVATIONS}${key}`;
}

/** Returns the ranges that cover all read locks on a key, except that of the named transaction. */
export function othersReadLocks(key: ByteString, name: TransactionName): readonly KeyRange[] {
  const { key: from, rangeEnd } = prefixRange(`${READS}${key}//`);
  const ownLock = readLock(key, name);
  return [
    { key: from, rangeEnd: ownLock },
    { key: `${ownLock}\0`, rangeEnd },
  ];
}

export function rangeLock(name: TransactionName): ByteString {
  return `${RANGES}${name}`;
}

/** Encodes a branch as JSON. Byte strings have one character per byte, so the JSON text is also a valid byte string. */
export function encodeBranch({ participant, writes, reads, hasRanges, ranges }: BranchRecord): ByteString {
  const changes = [...writes].map(([key, write]) => (write === null ? [key] : [key, write.value, `${write.lease}`]));
  return JSON.stringify({ writes: changes, reads, hasRanges, participant, ranges });
}

/** @throws QuorateError `MALFORMED` */
export function decodeBranch({ key, value }: KeyValue): BranchRecord {
  try {
    const { participant, writes, reads, hasRanges, ranges } = JSON.parse(value) as {
      readonly participant?: string;
      readonly writes: readonly (readonly [ByteString, ByteString?, string?])[];
      readonly reads: readonly ByteString[];
      readonly hasRanges: boolean;
      readonly ranges?: readonly KeyRange[];
    };
    const changes = writes.map(([writtenKey, newValue, lease = "0"]): [ByteString, BufferedWrite] => [
      writtenKey,
      newValue === undefined ? null : { value: newValue, lease: BigInt(lease) },
    ]);
    return { participant, writes: new Map(changes), reads: [...reads], hasRanges, ranges };
  } catch (error) {
    throw malformed(key, error);
  }
}
