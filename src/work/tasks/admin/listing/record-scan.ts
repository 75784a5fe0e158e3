/**
 * Reads a type's records in ID order, and skips ranges that have no task in the wanted state.
 *
 * Done tasks have no index, which would cost a write per task, and the index of failed and cancelled tasks lacks those
 * of the first release. But every record starts with its state, so the values sort as
 *
 *     cancelled < done < failed < open
 *
 * which lets `scanValues` skip ranges.
 *
 * The record of every finished task has a lease, so a search for those also lets the store skip keys without one.
 */

import type { Store } from "../../../../client/connection/store.ts";
import type { KeyRange } from "../../../../client/kv/list-and-watch.ts";
import { readNamed } from "../../../../client/kv/multi-read.ts";
import { comparison, getOp, prefixEnd } from "../../../../client/kv/requests.ts";
import { type NextRead, type ScannedPage, type ScanOptions, scanValues } from "../../../../client/kv/value-scan.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import type { TaskRecord } from "../../format/task/record.ts";

export interface RecordScanOptions extends Omit<ScanOptions, "wanted"> {
  /** Default: any state. */
  readonly state?: TaskRecord["state"] | undefined;
}

const SORTS = { cancelled: "first", done: "between", failed: "between", open: "last" } as const;

export function scanRange(
  store: Store,
  range: KeyRange,
  { state, ...options }: RecordScanOptions,
  nextRead: NextRead,
): AsyncGenerator<ScannedPage, void, undefined> {
  const wanted = state && { prefix: recordPrefix(state), sorts: SORTS[state], leasedOnly: state !== "open" };
  return scanValues(store, range, { ...options, wanted }, nextRead);
}

/**
 * Returns true only if no record in the ranges has this state, without reading any. It also returns false for some ranges
 * that have none: in a search for failed tasks, those in which open records lie among other finished ones.
 */
export async function hasNoneIn(
  store: Store,
  ranges: readonly KeyRange[],
  state: "failed" | "cancelled",
  nextRead: NextRead,
): Promise<boolean> {
  const [prefix, proper] = [recordPrefix(state), ranges.filter(({ key, rangeEnd }) => key < rangeEnd)];
  // A comparison of values fails for an empty range.
  const reads = proper.map(({ key, rangeEnd }) => getOp(key, { rangeEnd, countOnly: true, maxCount: 1 }));
  const { counts } = await readNamed(store, { counts: reads }, nextRead());
  const [value, result] = state === "failed" ? [prefix, "<" as const] : [prefixEnd(prefix), ">" as const];
  const compare = proper
    .filter((_, at) => counts[at]?.count !== 0)
    .map(({ key, rangeEnd }) => ({ ...comparison(key, { value }, result, rangeEnd), leasedOnly: true }));
  return compare.length === 0 || (await store.txn({ compare, success: [], failure: [] }, nextRead())).succeeded;
}

export function recordPrefix(state: TaskRecord["state"]): ByteString {
  return `{"state":"${state}"`;
}
