/** Splits a range request into what SQL does and what the client finishes, with etcd's semantics. */

import {
  type KeyValue,
  type RangeRequest,
  type RangeResult,
  SortOrder,
  SortTarget,
  type WatchEvent,
} from "../../../shared/wire/kv.ts";
import { hasFilters, passesFilters, sortByTarget } from "../../../shared/wire/range-rules.ts";
import { byKey, endOf } from "./wire.ts";

/** Counting scans the range, so the `count` of a request with a limit and no `maxCount` stops here. */
export const MAX_COUNT_WITH_LIMIT = 1_000;
/** A higher bound would not fit in an operation's flags. */
const MAX_COUNT_BOUND = 2 ** 27;
const NO_LIMIT = -1;

export interface RangeQuery {
  /** The number of rows to read, or -1 for all. */
  readonly maxRows: number;
  /** Where counting stops, or 0 for an exact count. */
  readonly maxCount: number;
  /** The options of the SQL function `read_special`, or null for the current keys in key order. */
  readonly special: readonly number[] | null;
}

export function queryFor(request: RangeRequest): RangeQuery {
  const { limit, countOnly, sortOrder } = request;
  const revision = Math.max(0, request.revision);
  const bound = countBound(request);
  const maxCount = bound <= MAX_COUNT_BOUND ? Math.max(1, bound) : 0;
  const target = sortsBeforeLimit(request) ? request.sortTarget : SortTarget.key;
  const isFiltered = hasFilters(request);
  // SQL can neither sort nor filter by what the keys were at a past revision.
  const readsAll = target === SortTarget.value || (revision > 0 && (isFiltered || target !== SortTarget.key));
  const maxRows = countOnly ? 0 : limit <= 0 || readsAll ? NO_LIMIT : limit + 1;
  const direction = sortOrder === SortOrder.descend ? -1 : 1;
  const isAscending = target === SortTarget.key && direction === 1;
  const isPlain = countOnly || readsAll || (isAscending && !isFiltered && !skipsUnleased(request));
  if (isPlain && revision === 0) return { maxRows, maxCount, special: null };
  const max = Number.MAX_SAFE_INTEGER;
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  const options = isPlain
    ? [SortTarget.key, 1, 0, max, 0, max]
    : [target, direction, minModRevision, maxModRevision || max, minCreateRevision, maxCreateRevision || max];
  return { maxRows, maxCount, special: [maxRows, revision, ...options] };
}

export function countBound({ limit, countOnly, maxCount }: RangeRequest): number {
  if (maxCount !== undefined && maxCount >= 0) return Math.ceil(maxCount);
  return countOnly || limit <= 0 ? Number.POSITIVE_INFINITY : Math.max(limit + 1, MAX_COUNT_WITH_LIMIT);
}

/** Whether SQL may leave out the keys without a lease. It can only for a page of current keys in key order. */
export function skipsUnleased(request: RangeRequest): boolean {
  const { leasedOnly, limit, countOnly, revision, sortTarget } = request;
  if (leasedOnly !== true) return false;
  return limit > 0 && !countOnly && revision <= 0 && sortTarget === SortTarget.key && !hasFilters(request);
}

/** Whether SQL can leave out the values. */
export function needsNoValues({ keysOnly, sortTarget }: RangeRequest): boolean {
  return keysOnly && sortTarget !== SortTarget.value;
}

/** Without an order or a filter, etcd limits in key order and sorts only what remains. */
function sortsBeforeLimit(request: RangeRequest): boolean {
  return request.sortOrder !== SortOrder.none || hasFilters(request);
}

/** @param later the events after the request's revision, which may include keys outside the range */
export function rangeResult(
  request: RangeRequest,
  rows: KeyValue[],
  total: number,
  later: readonly WatchEvent[],
): RangeResult {
  const { limit, keysOnly, sortOrder, sortTarget } = request;
  const { kvs: found, count: counted } =
    later.length === 0 ? { kvs: rows, count: total } : undo(request, rows, total, later);
  const count = Math.min(counted, countBound(request));
  if (request.countOnly) return { kvs: [], more: false, count, keysOnly };
  let kvs = hasFilters(request) ? found.filter((kv) => passesFilters(kv, request)) : found;
  const isDescending = sortOrder === SortOrder.descend;
  if (later.length > 0 || sortTarget !== SortTarget.key || isDescending) kvs.sort(byKey);
  if (limit > 0 && !sortsBeforeLimit(request)) kvs = kvs.slice(0, limit + 1);
  if (sortTarget !== SortTarget.key) sortByTarget(kvs, sortTarget, isDescending);
  else if (isDescending) kvs.reverse();
  const more = limit > 0 && kvs.length > limit;
  if (more) kvs.length = limit;
  return {
    kvs: keysOnly ? kvs.map((kv) => (kv.value === "" ? kv : { ...kv, value: "" })) : kvs,
    more,
    count,
    keysOnly,
  };
}

function undo(
  request: RangeRequest,
  rows: readonly KeyValue[],
  count: number,
  later: readonly WatchEvent[],
): { kvs: KeyValue[]; count: number } {
  const end = endOf(request);
  const kvs = new Map(rows.map((kv) => [kv.key, kv]));
  for (const { type, kv, prevKv } of later.toReversed()) {
    if (kv.key < request.key || kv.key >= end) continue;
    if (prevKv === null) kvs.delete(kv.key);
    else kvs.set(kv.key, prevKv);
    count += Number(type === "delete") - Number(prevKv === null);
  }
  return { kvs: [...kvs.values()], count };
}
