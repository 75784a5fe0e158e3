/** Measures a conditional write, to decide which others fit in its transaction. */
import type { ByteString, DeleteRangeRequest, RequestOp, TxnRequest } from "../../shared/wire/kv.ts";

const OVERHEAD_BYTES = 64;

export interface WriteFootprint {
  readonly bytes: number;
  /** The number of operations, as counted for etcd's limit. */
  readonly ops: number;
  /** The individual keys that the write puts or deletes. */
  readonly keys: readonly ByteString[];
  /** The ranges that the write deletes. */
  readonly ranges: readonly DeleteRangeRequest[];
}

/** Returns true if any of `keys` is in one of the ranges. */
export function containsAnyKey(ranges: readonly DeleteRangeRequest[], keys: Iterable<ByteString>): boolean {
  if (ranges.length === 0) return false;
  for (const key of keys) if (ranges.some((range) => key >= range.key && key < range.rangeEnd)) return true;
  return false;
}

export function footprintOf(request: TxnRequest): WriteFootprint {
  const footprint: Tally = { bytes: 0, ops: 0, keys: [], ranges: [] };
  footprint.ops = addTxn(footprint, request);
  return footprint;
}

export interface Tally extends WriteFootprint {
  bytes: number;
  ops: number;
  readonly keys: ByteString[];
  readonly ranges: DeleteRangeRequest[];
}

/** Returns the transaction's number of operations. */
export function addTxn(tally: Tally, { compare, success, failure }: TxnRequest): number {
  for (const { key, rangeEnd } of compare) tally.bytes += key.length + rangeEnd.length + OVERHEAD_BYTES;
  const nested = Math.max(addBranch(tally, success), addBranch(tally, failure));
  return Math.max(compare.length, success.length, failure.length) + nested;
}

/** Returns the number of operations of the largest nested transaction. */
function addBranch(tally: Tally, ops: readonly RequestOp[]): number {
  let nested = 0;
  for (const op of ops) {
    if (op.type === "txn") nested = Math.max(nested, addTxn(tally, op.request));
    else if (op.type !== "empty") {
      tally.bytes += op.request.key.length + OVERHEAD_BYTES;
      if (op.type === "put") tally.bytes += op.request.value.length;
      if (op.type === "deleteRange" && op.request.rangeEnd !== "") tally.ranges.push(op.request);
      else if (op.type !== "range") tally.keys.push(op.request.key);
    }
  }
  return nested;
}
