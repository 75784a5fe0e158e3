/**
 * Whether all that a transaction has read is so at one moment: of one that writes nothing, and takes part alone, nobody
 * else compares anything.
 *
 * It is read once more, without values, at one revision. So are the locks of writers: who has locked a key may have
 * committed in another store already, and there others have read it.
 */

import type { ByteString, RequestOp } from "../../../shared/wire/kv.ts";
import type { CallOptions, Store } from "../../connection/store.ts";
import { isWithin } from "../../kv/key-range.ts";
import type { KeyRange } from "../../kv/list-and-watch.ts";
import { getOp, prefixRange, rangeAt } from "../../kv/requests.ts";
import { writeLock, writeLocks } from "./layout.ts";

/** `locked`: as it was, and some of it is about to be changed, or not. */
export type ReadValidation = "as read" | "changed" | "locked";

/** @param reads what was read, ranges included, by the revision that made it; 0: there was none */
export async function validateReads(
  store: Store,
  reads: ReadonlyMap<ByteString, number>,
  ranges: readonly KeyRange[],
  call: CallOptions,
): Promise<ReadValidation> {
  const isInRange = (key: ByteString): boolean => ranges.some((range) => isWithin(range, key));
  const keysOf = ({ key, rangeEnd }: KeyRange): RequestOp => getOp(key, { rangeEnd, keysOnly: true });
  const singleKeys = [...reads.keys()].filter((key) => !isInRange(key)).map((key) => ({ key, rangeEnd: "" }));
  const success = [writeLocks(prefixRange("")), ...ranges, ...singleKeys].map(keysOf);
  const { responses } = await store.txn({ compare: [], success, failure: [] }, call);
  const [locks = [], ...found] = success.map((_op, at) => rangeAt(responses, at).kvs);
  const current = new Map(found.flat().map(({ key, modRevision }) => [key, modRevision]));
  const isUnchanged =
    [...reads].every(([key, revision]) => (current.get(key) ?? 0) === revision) &&
    [...current.keys()].every((key) => reads.has(key));
  if (!isUnchanged) return "changed";
  const locked = locks.map(({ key }) => key.slice(writeLock("").length));
  return locked.some((key) => reads.has(key) || isInRange(key)) ? "locked" : "as read";
}
