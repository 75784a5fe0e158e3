/**
 * Splits a range into pages for a streamed response. All pages are read at the same revision, each is limited in size,
 * and commands may be applied between pages. As in etcd, only the last page carries `count` and `more`.
 */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import {
  type ByteString,
  type KeyValue,
  type RangeRequest,
  type RangeResult,
  SortOrder,
  SortTarget,
} from "../../shared/wire/kv.ts";
import { hasFilters, upperBound } from "../../shared/wire/range-rules.ts";
import type { Mvcc } from "./mvcc.ts";
import { executeRange, readableRevision } from "./range.ts";
import type { KeyRecord } from "./record.ts";

/** Upper bound on the encoded size of a key-value pair, excluding the key and value. */
const MAX_KV_OVERHEAD_BYTES = 64;

/**
 * @param maxBytes size limit of the key-value pairs in one page; a single pair may exceed it
 * @throws QuorateError if the revision is compacted or in the future, or if `checkPageable` rejects the request. `next`
 * also throws if the revision is compacted later.
 */
export function rangePages(
  mvcc: Mvcc,
  request: RangeRequest,
  maxBytes: number,
): Generator<RangeResult, void, undefined> {
  checkPageable(request);
  const revision = readableRevision(mvcc, request.revision);
  if (request.sortTarget !== SortTarget.key) return splitIntoPages(executeRange(mvcc, request), maxBytes);
  return readPages(mvcc, { ...request, revision }, maxBytes);
}

/**
 * Rejects requests that cannot be streamed, with etcd's rules and messages. A sort target without an order is accepted,
 * and sorts ascending.
 * @throws QuorateError UNIMPLEMENTED
 */
export function checkPageable(request: RangeRequest): void {
  const { sortOrder, sortTarget } = request;
  const unsupported = (feature: string): QuorateError =>
    new QuorateError("UNIMPLEMENTED", GrpcStatus.unimplemented, `RangeStream does not support ${feature}`);
  const isKeyOrder = sortOrder === SortOrder.ascend && sortTarget === SortTarget.key;
  if (sortOrder !== SortOrder.none && !isKeyOrder) throw unsupported("custom sort orders");
  if (hasFilters(request)) throw unsupported("revision filters");
}

/** Splits a complete result into pages. The result only references the records, and does not copy them. */
function* splitIntoPages(result: RangeResult, maxBytes: number): Generator<RangeResult, void, undefined> {
  const { keysOnly } = result;
  let kvs: KeyValue[] = [];
  let bytes = 0;
  for (const kv of result.kvs) {
    const size = sizeOf(kv, keysOnly);
    if (bytes + size > maxBytes && kvs.length > 0) {
      yield { kvs, more: false, count: 0, keysOnly };
      kvs = [];
      bytes = 0;
    }
    kvs.push(kv);
    bytes += size;
  }
  yield { ...result, kvs };
}

function sizeOf({ key, value }: KeyValue, keysOnly: boolean): number {
  return key.length + (keysOnly ? 0 : value.length) + MAX_KV_OVERHEAD_BYTES;
}

function* readPages(mvcc: Mvcc, request: RangeRequest, maxBytes: number): Generator<RangeResult, void, undefined> {
  if (request.rangeEnd === "" || request.countOnly) {
    yield executeRange(mvcc, request);
    return;
  }
  const { revision, keysOnly, limit } = request;
  const to = upperBound(request.rangeEnd);
  const { count } = executeRange(mvcc, { ...request, countOnly: true });
  const total = limit > 0 ? Math.min(limit, count) : count;
  let sent = 0;
  let from = request.key;
  do {
    if (revision < mvcc.compactRevision) throw etcdErrors.compacted();
    const kvs = readPage(mvcc, from, to, revision, total - sent, maxBytes, keysOnly);
    sent += kvs.length;
    const last = kvs.at(-1);
    if (last !== undefined) from = `${last.key}\0`;
    const isLast = sent >= total;
    yield { kvs, more: isLast && count > total, count: isLast ? count : 0, keysOnly };
  } while (sent < total);
}

function readPage(
  mvcc: Mvcc,
  from: ByteString,
  to: ByteString | null,
  revision: number,
  maxKeys: number,
  maxBytes: number,
  keysOnly: boolean,
): readonly KeyValue[] {
  const kvs: KeyRecord[] = [];
  let bytes = 0;
  const visit = (record: KeyRecord): boolean => {
    bytes += sizeOf(record, keysOnly);
    if (bytes > maxBytes && kvs.length > 0) return false;
    kvs.push(record);
    return kvs.length < maxKeys;
  };
  if (maxKeys > 0) {
    if (revision === mvcc.readRevision) mvcc.visit(from, to, visit);
    else mvcc.visitAt(from, to, revision, visit);
  }
  return kvs;
}
