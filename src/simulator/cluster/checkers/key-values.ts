/** Computes the expected result of a range request, and compares expected with actual results. */
import {
  type ByteString,
  type KeyValue,
  type RangeRequest,
  type RangeResult,
  SortOrder,
} from "../../../shared/wire/kv.ts";
import { kvText, quoted } from "./describe.ts";
import type { KeyRange } from "./key-range.ts";

/** A difference between the actual and the expected response. */
export interface Discrepancy {
  readonly text: string;
  /** The keys that would have to be different for the response to be correct. */
  readonly blamed: readonly KeyRange[];
}

const SORT_FIELDS = ["key", "version", "createRevision", "modRevision", "value"] as const;

/**
 * Computes a range result from the live keys in the range, which must be sorted by key. Applies filters, limit and
 * sorting in the same order as etcd.
 */
export function rangeResult(liveKvs: readonly KeyValue[], request: RangeRequest): RangeResult {
  const { limit, sortOrder, keysOnly, countOnly } = request;
  const count = liveKvs.length;
  if (countOnly) return { kvs: [], more: false, count, keysOnly };
  let kvs = liveKvs.filter((kv) => passesFilters(kv, request));
  // Without a sort order or filters, etcd truncates to limit + 1 keys before it sorts by the target.
  if (limit > 0 && sortOrder === SortOrder.none && !isFiltered(request)) kvs = kvs.slice(0, limit + 1);
  const field = SORT_FIELDS[request.sortTarget] ?? "key";
  const sign = sortOrder === SortOrder.descend ? -1 : 1;
  if (field !== "key" || sign < 0) kvs.sort((a, b) => sign * order(a[field], b[field]));
  const more = limit > 0 && kvs.length > limit;
  return { kvs: more ? kvs.slice(0, limit) : kvs, more, count, keysOnly };
}

function order(a: string | number, b: string | number): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

function isFiltered(request: RangeRequest): boolean {
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  return minModRevision !== 0 || maxModRevision !== 0 || minCreateRevision !== 0 || maxCreateRevision !== 0;
}

function passesFilters({ modRevision, createRevision }: KeyValue, request: RangeRequest): boolean {
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  return (
    (maxModRevision === 0 || modRevision <= maxModRevision) &&
    (minModRevision === 0 || modRevision >= minModRevision) &&
    (maxCreateRevision === 0 || createRevision <= maxCreateRevision) &&
    (minCreateRevision === 0 || createRevision >= minCreateRevision)
  );
}

/** Compares a range result with the expected result. Values are ignored for a keys-only request. */
export function differenceOfRanges(
  expected: RangeResult,
  actual: RangeResult,
  request: RangeRequest,
): Discrepancy | null {
  const difference = differenceOfLists(expected.kvs, actual.kvs, request, request.keysOnly);
  if (difference !== null) {
    // With a limit or a filter, the result depends on every key in the range.
    return request.limit > 0 || isFiltered(request) ? { ...difference, blamed: [request] } : difference;
  }
  if (expected.count !== actual.count) {
    return { text: `the count is ${actual.count}, but there were ${expected.count} keys`, blamed: [request] };
  }
  if (expected.more !== actual.more) {
    return { text: `"more" is ${actual.more}, but should be ${expected.more}`, blamed: [request] };
  }
  return null;
}

/** Compares two lists of key-value pairs, including their order. */
export function differenceOfLists(
  expected: readonly KeyValue[],
  actual: readonly KeyValue[],
  range: KeyRange,
  keysOnly = false,
): Discrepancy | null {
  if (expected.length === actual.length && expected.every((kv, at) => isSame(kv, actual[at] as KeyValue, keysOnly))) {
    return null;
  }
  const expectedByKey = new Map(expected.map((kv) => [kv.key, kv]));
  const actualByKey = new Map(actual.map((kv) => [kv.key, kv]));
  const texts: string[] = [];
  const blamed: KeyRange[] = [];
  for (const key of new Set([...expectedByKey.keys(), ...actualByKey.keys()])) {
    const expectedKv = expectedByKey.get(key) ?? null;
    const actualKv = actualByKey.get(key) ?? null;
    if (expectedKv !== null && actualKv !== null && isSame(expectedKv, actualKv, keysOnly)) continue;
    texts.push(differenceText(key, expectedKv, actualKv));
    blamed.push({ key, rangeEnd: "" });
  }
  if (texts.length === 0) return { text: "keys are returned twice or in the wrong order", blamed: [range] };
  return { text: texts.slice(0, 3).join("; "), blamed };
}

/** Describes the actual and the expected version of a key. */
export function differenceText(key: ByteString, expected: KeyValue | null, actual: KeyValue | null): string {
  const actualText = actual === null ? `no ${quoted(key)}` : kvText(actual);
  const expectedText = expected === null ? `there was no ${quoted(key)}` : `it was ${kvText(expected)}`;
  return `got ${actualText}, but ${expectedText}`;
}

export function isSame(a: KeyValue, b: KeyValue, keysOnly = false): boolean {
  return (
    a.key === b.key &&
    a.modRevision === b.modRevision &&
    a.createRevision === b.createRevision &&
    a.version === b.version &&
    a.lease === b.lease &&
    (keysOnly || a.value === b.value)
  );
}

export function isSameOrNone(a: KeyValue | null, b: KeyValue | null): boolean {
  return a === null || b === null ? a === b : isSame(a, b);
}
