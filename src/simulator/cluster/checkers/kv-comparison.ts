/** Evaluates the comparisons of a transaction to determine which branch it takes. */
import { type Compare, CompareResult, CompareTarget, type KeyValue, type TxnRequest } from "../../../shared/wire/kv.ts";
import type { StoreView } from "./store-view.ts";

/**
 * Returns whether the comparison holds for all keys in its range, or null if the view does not cover the range. A range
 * without keys is compared as one missing key.
 */
function holds(view: StoreView, compare: Compare): boolean | null {
  if (!view.covers(compare)) return null;
  const liveKvs = view.liveKvs(compare, null);
  return liveKvs.length === 0 ? holdsFor(null, compare) : liveKvs.every((kv) => holdsFor(kv, compare));
}

/**
 * Returns the possible values of `succeeded`. Both are possible if the result depends on keys that the view does not
 * cover.
 */
export function possibleBranches(view: StoreView, { compare }: TxnRequest): boolean[] {
  const results = compare.map((one) => holds(view, one));
  if (results.includes(false)) return [false];
  return results.includes(null) ? [true, false] : [true];
}

function holdsFor(kv: KeyValue | null, compare: Compare): boolean {
  // As in etcd, a value comparison on a missing key is always false.
  if (kv === null && compare.target === CompareTarget.value) return false;
  const order = orderOf(kv, compare);
  switch (compare.result) {
    case CompareResult.equal:
      return order === 0;
    case CompareResult.greater:
      return order > 0;
    case CompareResult.less:
      return order < 0;
    case CompareResult.notEqual:
      return order !== 0;
    default:
      return true;
  }
}

function orderOf(kv: KeyValue | null, compare: Compare): number {
  switch (compare.target) {
    case CompareTarget.version:
      return (kv?.version ?? 0) - compare.version;
    case CompareTarget.create:
      return (kv?.createRevision ?? 0) - compare.createRevision;
    case CompareTarget.mod:
      return (kv?.modRevision ?? 0) - compare.modRevision;
    case CompareTarget.value:
      return sign(kv?.value ?? "", compare.value);
    case CompareTarget.lease:
      return sign(kv?.lease ?? 0n, compare.lease);
    default:
      return 0;
  }
}

function sign<T extends string | bigint>(a: T, b: T): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
