/**
 * Keys of a store that takes part in transactions, beside the keys themselves:
 *
 *     txn/branch/<name>       a prepared branch: what it writes, and what it has locked
 *     txn/write/<key>         the key is going to be changed by the transaction that the value names; nobody else may
 *                             read or change it meanwhile
 *     txn/read/<key>//<name>  the key was read, and must not be changed before that transaction is over
 *     txn/range/<name>        the same for ranges
 *     txn/3pc/<name>          the record of a three-phase transaction
 *
 * Those of prepared branches stay until they are ended; what a branch locks before that hangs on a lease of its own.
 */

import type { ByteString, KeyValue, LeaseId } from "../../../shared/wire/kv.ts";
import type { KeyRange } from "../../kv/list-and-watch.ts";
import { NO_END, prefixRange } from "../../kv/requests.ts";
import { malformed } from "../errors.ts";
import type { TransactionName } from "../participant.ts";

/** Below which all keys of transactions are. Programs can't change them in a transaction. */
export const RESERVED: ByteString = "txn/";
export const BRANCHES: ByteString = "txn/branch/";
const WRITES: ByteString = "txn/write/";
const READS: ByteString = "txn/read/";
export const RANGES: ByteString = "txn/range/";
export const RECORDS: ByteString = "txn/3pc/";

/** A write that is kept back; null: the key is deleted. */
export type BufferedWrite = { readonly value: ByteString; readonly lease: LeaseId } | null;

/** What was locked and is written, by key. */
export interface BranchRecord {
  readonly writes: ReadonlyMap<ByteString, BufferedWrite>;
  readonly reads: readonly ByteString[];
  readonly hasRanges: boolean;
}

export function branchKey(name: TransactionName): ByteString {
  return `${BRANCHES}${name}`;
}

export function recordKey(name: TransactionName): ByteString {
  return `${RECORDS}${name}`;
}

export function writeLock(key: ByteString): ByteString {
  return `${WRITES}${key}`;
}

/** The write locks of a range of keys. */
export function writeLocks({ key, rangeEnd }: KeyRange): KeyRange {
  if (rangeEnd === "") return { key: writeLock(key), rangeEnd: "" };
  const end = rangeEnd === NO_END ? prefixRange(WRITES).rangeEnd : writeLock(rangeEnd);
  return { key: writeLock(key === NO_END ? "" : key), rangeEnd: end };
}

export function readLock(key: ByteString, name: TransactionName): ByteString {
  return `${READS}${key}//${name}`;
}

/** All read locks of a key but one transaction's. */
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

/** Byte strings have a character for each byte, so that what JSON says of them is bytes again. */
export function encodeBranch({ writes, reads, hasRanges }: BranchRecord): ByteString {
  const changes = [...writes].map(([key, write]) => (write === null ? [key] : [key, write.value, `${write.lease}`]));
  return JSON.stringify({ writes: changes, reads, hasRanges });
}

/** @throws QuorateError `MALFORMED` */
export function decodeBranch({ key, value }: KeyValue): BranchRecord {
  try {
    const { writes, reads, hasRanges } = JSON.parse(value) as {
      readonly writes: readonly (readonly [ByteString, ByteString?, string?])[];
      readonly reads: readonly ByteString[];
      readonly hasRanges: boolean;
    };
    const changes = writes.map(([writtenKey, newValue, lease = "0"]): [ByteString, BufferedWrite] => [
      writtenKey,
      newValue === undefined ? null : { value: newValue, lease: BigInt(lease) },
    ]);
    return { writes: new Map(changes), reads: [...reads], hasRanges };
  } catch (error) {
    throw malformed(key, error);
  }
}

export function encodeRanges(ranges: readonly KeyRange[]): ByteString {
  return JSON.stringify(ranges.map(({ key, rangeEnd }) => [key, rangeEnd]));
}

/** @throws QuorateError `MALFORMED` */
export function decodeRanges({ key, value }: KeyValue): readonly KeyRange[] {
  try {
    return (JSON.parse(value) as [ByteString, ByteString][]).map(([from, rangeEnd]) => ({ key: from, rangeEnd }));
  } catch (error) {
    throw malformed(key, error);
  }
}
