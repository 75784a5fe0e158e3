/**
 * Validates that all reads of a transaction are consistent at one revision. A read-only transaction with a single
 * participant needs this, because it has no prepare or write that would compare the revisions.
 *
 * The keys are read again, without values, at a single revision. The write locks are read too: a transaction that has
 * locked a key may already have committed in another store, where other clients may have seen its writes.
 */

import type { CallOptions, Store } from "../../client/connection/store.ts";
import { isWithin } from "../../client/kv/key-range.ts";
import type { KeyRange } from "../../client/kv/list-and-watch.ts";
import { isOfWaitingWrite } from "../../client/kv/lock-keys.ts";
import { readNamed } from "../../client/kv/multi-read.ts";
import { getOp, prefixRange } from "../../client/kv/requests.ts";
import type { ByteString, RequestOp } from "../../shared/wire/kv.ts";
import { writeLock, writeLocks } from "./layout.ts";

/** `locked` means that the reads are unchanged, but another transaction holds a write lock on one of the keys. */
export type ReadValidation = "as read" | "changed" | "locked";

/** @param reads the mod revision of each key that was read, including keys in ranges; 0 if the key did not exist */
export async function validateReads(
  store: Store,
  reads: ReadonlyMap<ByteString, number>,
  ranges: readonly KeyRange[],
  call: CallOptions,
): Promise<ReadValidation> {
  const isInRange = (key: ByteString): boolean => ranges.some((range) => isWithin(range, key));
  const keysOf = ({ key, rangeEnd }: KeyRange): RequestOp => getOp(key, { rangeEnd, keysOnly: true });
  const singleKeys = [...reads.keys()].filter((key) => !isInRange(key)).map((key) => ({ key, rangeEnd: "" }));
  const { key: from, rangeEnd } = writeLocks(prefixRange(""));
  const ops = { locks: getOp(from, { rangeEnd }), found: [...ranges, ...singleKeys].map(keysOf) };
  const { locks, found } = await readNamed(store, ops, call);
  const current = new Map(found.flatMap(({ kvs }) => kvs).map(({ key, modRevision }) => [key, modRevision]));
  const isUnchanged =
    [...reads].every(([key, revision]) => (current.get(key) ?? 0) === revision) &&
    [...current.keys()].every((key) => reads.has(key));
  if (!isUnchanged) return "changed";
  const locked = locks.kvs.filter((lock) => !isOfWaitingWrite(lock)).map(({ key }) => key.slice(writeLock("").length));
  return locked.some((key) => reads.has(key) || isInRange(key)) ? "locked" : "as read";
}
