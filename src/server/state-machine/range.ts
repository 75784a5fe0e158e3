/**
 * Executes range requests with etcd's exact semantics (`server/etcdserver/txn/range.go` in 3.7):
 *
 * - `count` is the number of keys in the range, ignoring the limit and the revision filters.
 * - `more` is true if the limit truncated the filtered result.
 * - The limit applies after sorting. The exception is order NONE without filters, which reads limit + 1 keys first. A
 *   sort target without an order therefore sorts only those keys, ascending.
 */

import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import { type RangeRequest, type RangeResult, SortOrder, SortTarget } from "../../shared/wire/kv.ts";
import { hasFilters, passesFilters, sortByTarget, upperBound } from "../../shared/wire/range-rules.ts";
import type { Mvcc } from "./mvcc.ts";
import type { KeyRecord } from "./record.ts";

/**
 * Resolves the revision of a read; 0 or less means the current revision.
 * @throws QuorateError if the revision is compacted or in the future
 */
export function readableRevision(mvcc: Mvcc, revision: number): number {
  const current = mvcc.readRevision;
  if (revision > current) throw etcdErrors.futureRevision();
  const resolved = revision <= 0 ? current : revision;
  if (resolved < mvcc.compactRevision) throw etcdErrors.compacted();
  return resolved;
}

/**
 * Executes a range request.
 * @throws QuorateError if its revision is compacted or in the future
 */
export function executeRange(mvcc: Mvcc, request: RangeRequest): RangeResult {
  const revision = readableRevision(mvcc, request.revision);
  const { keysOnly } = request;
  if (request.rangeEnd === "") {
    const record = revision === mvcc.readRevision ? mvcc.get(request.key) : mvcc.getAt(request.key, revision);
    if (request.countOnly || record === null) return { kvs: [], more: false, count: record === null ? 0 : 1, keysOnly };
    const kvs = passesFilters(record, request) ? [record] : [];
    return { kvs, more: false, count: 1, keysOnly };
  }
  if (request.countOnly) return { kvs: [], more: false, count: countKeys(mvcc, request, revision), keysOnly };

  const filtered = hasFilters(request);
  const { sortOrder, sortTarget, limit } = request;
  const descendingKeys = sortOrder === SortOrder.descend && sortTarget === SortTarget.key;
  const limitsEarly = limit > 0 && !filtered && (canLimitBeforeSort(request) || descendingKeys);
  const { kvs, count } = collect(mvcc, request, revision, limitsEarly ? limit + 1 : 0, descendingKeys);
  const passing = filtered ? kvs.filter((kv) => passesFilters(kv, request)) : kvs;
  if (sortTarget !== SortTarget.key) sortByTarget(passing, sortTarget, sortOrder === SortOrder.descend);
  const more = limit > 0 && passing.length > limit;
  if (more) passing.length = limit;
  return { kvs: passing, more, count, keysOnly };
}

/**
 * Returns an upper bound, capped at `max`, on the number of keys that a range returns. Ignores the revision filters.
 * @param added the number of keys that may be put before the range is read
 */
export function maxKeysReturned(mvcc: Mvcc, request: RangeRequest, added: number, max: number): number {
  const { key, rangeEnd, limit, revision } = request;
  if (request.countOnly) return 0;
  if (rangeEnd === "") return 1;
  const cap = limit > 0 ? Math.min(limit, max) : max;
  const to = upperBound(rangeEnd);
  if (revision <= 0 || revision === mvcc.revision) return Math.min(cap, mvcc.count(key, to) + added);
  let count = 0;
  mvcc.visitAt(key, to, revision, () => ++count < cap);
  return count;
}

/** Counts the keys in the range at a readable revision. */
function countKeys(mvcc: Mvcc, request: RangeRequest, revision: number): number {
  const to = upperBound(request.rangeEnd);
  return revision === mvcc.readRevision ? mvcc.count(request.key, to) : mvcc.countAt(request.key, to, revision);
}

/** Returns the first `cap` records of a range (all of them if `cap` is 0) and the total number of keys in the range. */
function collect(
  mvcc: Mvcc,
  request: RangeRequest,
  revision: number,
  cap: number,
  descending: boolean,
): { kvs: KeyRecord[]; count: number } {
  const to = upperBound(request.rangeEnd);
  const kvs: KeyRecord[] = [];
  const take = (record: KeyRecord): boolean => kvs.push(record) !== cap;
  if (revision === mvcc.readRevision) {
    if (descending) mvcc.visitDescending(request.key, to, take);
    else mvcc.visit(request.key, to, take);
  } else if (descending) {
    mvcc.visitDescendingAt(request.key, to, revision, take);
  } else {
    mvcc.visitAt(request.key, to, revision, take);
  }
  return { kvs, count: cap > 0 && kvs.length === cap ? countKeys(mvcc, request, revision) : kvs.length };
}

function canLimitBeforeSort({ sortOrder, sortTarget }: RangeRequest): boolean {
  return sortOrder === SortOrder.none || (sortOrder === SortOrder.ascend && sortTarget === SortTarget.key);
}
