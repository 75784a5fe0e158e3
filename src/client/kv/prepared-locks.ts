/** Finds the locks that prepared branches hold on some keys, and builds comparisons that detect newer ones. */

import type { ByteString, Compare, KeyValue, RequestOp } from "../../shared/wire/kv.ts";
import type { CallOptions, Store } from "../connection/store.ts";
import { malformed } from "./errors.ts";
import { isWithin } from "./key-range.ts";
import type { KeyRange } from "./list-and-watch.ts";
import { BRANCHES, decodeRanges, RANGES, READS, readLock, WRITES, writeLocks } from "./lock-keys.ts";
import { comparison, getOp, NO_END, prefixRange, rangeAt, rangeRequest } from "./requests.ts";

export interface PreparedLock {
  readonly transaction: string;
  readonly keys: KeyRange;
  readonly isWrite: boolean;
}

/** The locks at one revision. */
export interface Locks {
  readonly prepared: readonly PreparedLock[];
  /** Keys that are known to have a write lock, including one on a lease. */
  readonly writeLocked: ReadonlySet<ByteString>;
  readonly revision: number;
}

/** Why a write was not executed. */
export interface Blocked {
  /** The locks on the keys that it writes. */
  readonly locks: readonly [PreparedLock, ...PreparedLock[]];
  /** Those of its keys that have a read lock or a range lock, and no write lock. */
  readonly readKeys: readonly ByteString[];
}

/** Returns the keys and ranges that these operations write. */
export function writtenBy(operations: readonly RequestOp[]): readonly KeyRange[] {
  return operations.flatMap((op) => {
    if (op.type === "put") return [{ key: op.request.key, rangeEnd: "" }];
    return op.type === "deleteRange" ? [{ key: op.request.key, rangeEnd: op.request.rangeEnd }] : [];
  });
}

/** Returns all prepared locks on the keys, and possibly some on other keys. */
export async function readLocks(store: Store, keys: readonly KeyRange[], call: CallOptions): Promise<Locks> {
  const success = lockSpans(keys, 1).map(({ key, rangeEnd }) => getOp(key, { rangeEnd }));
  const { responses, header } = await store.txn({ compare: [], success, failure: [] }, call);
  const found = success.flatMap((_, at) => rangeAt(responses, at).kvs);
  return {
    prepared: preparedAmong(found),
    writeLocked: new Set(found.flatMap(({ key }) => (key.startsWith(WRITES) ? [key.slice(WRITES.length)] : []))),
    revision: header.revision,
  };
}

/** A lock with a lease belongs to a waiting write, or to a branch that has yet to prepare and then validates its reads. */
export function preparedAmong(locks: readonly KeyValue[]): readonly PreparedLock[] {
  return locks.filter(({ lease }) => lease === 0n).flatMap(decodeLock);
}

function decodeLock(kv: KeyValue): readonly PreparedLock[] {
  const { key, value } = kv;
  if (key.startsWith(RANGES))
    return decodeRanges(kv).map((keys) => ({ transaction: key.slice(RANGES.length), keys, isWrite: false }));
  if (key.startsWith(WRITES)) return [keyLock(value, key.slice(WRITES.length), true)];
  const at = key.lastIndexOf("//");
  return [keyLock(key.slice(at + 2), key.slice(READS.length, at), false)];
}

/** Returns all prepared locks, from the records of the branches. It needs permission only for those. */
export async function readLocksOfBranches(store: Store, call: CallOptions): Promise<Locks> {
  const { key, rangeEnd } = prefixRange(BRANCHES);
  const { kvs, header } = await store.range(rangeRequest(key, { rangeEnd }), call);
  return { prepared: kvs.flatMap(locksOfBranch), writeLocked: new Set(), revision: header.revision };
}

function locksOfBranch({ key, value }: KeyValue): readonly PreparedLock[] {
  const transaction = key.slice(BRANCHES.length);
  try {
    const { writes, reads, hasRanges, ranges } = JSON.parse(value) as {
      readonly writes: readonly (readonly [ByteString])[];
      readonly reads: readonly ByteString[];
      readonly hasRanges: boolean;
      readonly ranges?: readonly KeyRange[];
    };
    // A record from before 0.12 does not list its ranges, so they may contain any key.
    const lockedRanges = ranges ?? (hasRanges ? [prefixRange("")] : []);
    return [
      ...writes.map(([written]) => keyLock(transaction, written, true)),
      ...reads.map((read) => keyLock(transaction, read, false)),
      ...lockedRanges.map((keys) => ({ transaction, keys, isWrite: false })),
    ];
  } catch (error) {
    throw malformed(`the branch record ${JSON.stringify(key)}`, error);
  }
}

function keyLock(transaction: string, key: ByteString, isWrite: boolean): PreparedLock {
  return { transaction, keys: { key, rangeEnd: "" }, isWrite };
}

/** Returns what blocks a write of the keys, or null. */
export function blockOf(keys: readonly KeyRange[], { prepared, writeLocked }: Locks): Blocked | null {
  const locks: PreparedLock[] = [];
  const readKeys = new Set<ByteString>();
  for (const lock of prepared) {
    const common = keys.flatMap((range) => firstCommonKey(range, lock.keys));
    if (common.length > 0) locks.push(lock);
    for (const key of common) if (!lock.isWrite && !writeLocked.has(key)) readKeys.add(key);
  }
  const [first, ...others] = locks;
  return first === undefined ? null : { locks: [first, ...others], readKeys: [...readKeys] };
}

function firstCommonKey(a: KeyRange, b: KeyRange): readonly ByteString[] {
  if (isWithin(a, b.key)) return [b.key];
  return isWithin(b, a.key) ? [a.key] : [];
}

/**
 * Returns at most `limit` comparisons, and at least one, which fail if one of the keys has a lock that is newer than
 * `revision`. The lower the limit, the more other locks fail them too.
 */
export function noLockAfter(revision: number, keys: readonly KeyRange[], limit: number): readonly Compare[] {
  if (limit < 3) return noBranchAfter(revision);
  return lockSpans(keys, Math.floor((limit - 1) / 2)).map((span) => notAfter(revision, span));
}

/** Fails if any prepared branch is newer than `revision`. For that, etcd scans all branches since its last compaction. */
export function noBranchAfter(revision: number): readonly Compare[] {
  return [notAfter(revision, prefixRange(BRANCHES))];
}

function notAfter(revision: number, { key, rangeEnd }: KeyRange): Compare {
  return comparison(key, { modRevision: revision + 1 }, "<", rangeEnd);
}

/** Covers the locks on the keys: all range locks, and the write locks and read locks with up to `count` ranges each. */
function lockSpans(keys: readonly KeyRange[], count: number): readonly KeyRange[] {
  const writes = keys.map(writeLocks).map(({ key, rangeEnd }) => ({ key, rangeEnd: rangeEnd || `${key}\0` }));
  // The suffix of a read lock changes its order, so the bounds of a range do not apply to it.
  const reads = keys.map((range) =>
    prefixRange(range.rangeEnd === "" ? readLock(range.key, "") : READS + commonPrefix(range)),
  );
  return [prefixRange(RANGES), ...merged(writes, count), ...merged(reads, count)];
}

function commonPrefix({ key, rangeEnd }: KeyRange): ByteString {
  if (rangeEnd === NO_END) return "";
  let length = 0;
  while (length < key.length && key[length] === rangeEnd[length]) length++;
  return key.slice(0, length);
}

/** Covers bounded ranges with at most `count` ranges, by joining neighbours. */
function merged(ranges: readonly KeyRange[], count: number): readonly KeyRange[] {
  const sorted = ranges.toSorted((a, b) => (a.key < b.key ? -1 : 1));
  const groups = Map.groupBy(sorted, (_, at) => Math.floor((at * count) / sorted.length));
  return [...groups.values()].map((group) =>
    group.reduce((span, { rangeEnd }) => (rangeEnd > span.rangeEnd ? { key: span.key, rangeEnd } : span)),
  );
}
