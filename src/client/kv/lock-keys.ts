/** The keys with which distributed transactions lock a store's keys. `transactions/store/layout.ts` describes them. */

import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";
import { malformed } from "./errors.ts";
import type { KeyRange } from "./list-and-watch.ts";
import { NO_END, prefixRange } from "./requests.ts";

export const BRANCHES: ByteString = "txn/branch/";
export const WRITES: ByteString = "txn/write/";
export const READS: ByteString = "txn/read/";
export const RANGES: ByteString = "txn/range/";

export function writeLock(key: ByteString): ByteString {
  return `${WRITES}${key}`;
}

/** Such a write lock names no transaction, and only delays new readers; see `waiting-write.ts`. */
export function isOfWaitingWrite({ value }: KeyValue): boolean {
  return value === "";
}

/** Returns the key range that holds the write locks on a range of keys. */
export function writeLocks({ key, rangeEnd }: KeyRange): KeyRange {
  if (rangeEnd === "") return { key: writeLock(key), rangeEnd: "" };
  const end = rangeEnd === NO_END ? prefixRange(WRITES).rangeEnd : writeLock(rangeEnd);
  return { key: writeLock(key === NO_END ? "" : key), rangeEnd: end };
}

export function readLock(key: ByteString, transaction: string): ByteString {
  return `${READS}${key}//${transaction}`;
}

export function encodeRanges(ranges: readonly KeyRange[]): ByteString {
  return JSON.stringify(ranges.map(({ key, rangeEnd }) => [key, rangeEnd]));
}

/** @throws QuorateError `MALFORMED` */
export function decodeRanges({ key, value }: KeyValue): readonly KeyRange[] {
  try {
    return (JSON.parse(value) as [ByteString, ByteString][]).map(([from, rangeEnd]) => ({ key: from, rangeEnd }));
  } catch (error) {
    throw malformed(`the range lock ${JSON.stringify(key)}`, error);
  }
}
