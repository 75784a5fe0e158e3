/**
 * Executes puts, deletes and transactions with etcd's exact semantics (`server/etcdserver/txn/txn.go`).
 *
 * A transaction runs in two passes, which makes it atomic:
 *
 * 1. *Plan*: evaluate the comparisons and validate the selected operations (revisions of ranges, leases of puts, keys
 *    that must exist). As in etcd, a nested comparison sees the state before the outermost transaction.
 * 2. *Execute* the operations in order. Each sees the effects of earlier ones, and all changes share one revision. This
 *    pass cannot fail.
 */
import { assert } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import {
  type Compare,
  CompareResult,
  CompareTarget,
  type DeleteRangeRequest,
  type DeleteRangeResult,
  type KeyValue,
  type PutRequest,
  type PutResult,
  type RequestOp,
  type ResponseOp,
  type TxnRequest,
  type TxnResult,
} from "../../shared/wire/kv.ts";
import { upperBound } from "../../shared/wire/range-rules.ts";
import type { Leases } from "./leases.ts";
import type { Mvcc } from "./mvcc.ts";
import type { OperationCounts } from "./operation-counts.ts";
import { executeRange, maxKeysReturned } from "./range.ts";
import type { KeyRecord } from "./record.ts";

/**
 * The maximum total number of keys that the ranges of one transaction may return. A response could not hold more. Every
 * member applies a write transaction and replays it at startup, so a transaction that exhausted memory would crash all
 * members repeatedly.
 */
export const MAX_KEYS_READ = 10_000_000;

/** The parts of the keyspace that transactions read and modify. */
export interface State {
  readonly mvcc: Mvcc;
  readonly leases: Leases;
  counts: OperationCounts;
}

/** State shared by the two passes of a transaction. */
interface TxnContext {
  /** Whether the comparisons held, for each transaction that runs, in execution order. */
  readonly outcomes: boolean[];
  nextOutcome: number;
  /** Upper bound on the number of keys that the planned ranges return. */
  keysRead: number;
  /** The number of planned puts, which is an upper bound on the number of keys that they add. */
  puts: number;
  /** The number of comparisons and operations executed. */
  executed: number;
}

/** The most common results. They are immutable, so all responses share them. */
const NO_PREVIOUS: PutResult = { prevKv: null };
const NONE_DELETED: DeleteRangeResult = { deleted: 0, prevKvs: [] };
const ONE_DELETED: DeleteRangeResult = { deleted: 1, prevKvs: [] };

/**
 * Returns true if a transaction has only range operations, and so can bypass the log. As in etcd, a nested transaction
 * counts as a write.
 */
export function isReadOnly(request: TxnRequest): boolean {
  return request.success.every(isRange) && request.failure.every(isRange);
}

function isRange(op: RequestOp): boolean {
  return op.type === "range";
}

/** Returns true if either branch of a transaction contains a put, at any depth. */
export function hasPuts(request: TxnRequest): boolean {
  return request.success.some(mayPut) || request.failure.some(mayPut);
}

function mayPut(op: RequestOp): boolean {
  return op.type === "put" || (op.type === "txn" && hasPuts(op.request));
}

/**
 * Applies a put. The caller must commit it with `mvcc.end()`.
 * @throws QuorateError before making any change
 */
export function applyPut(state: State, request: PutRequest): PutResult {
  // A standalone put reports a missing lease first, whereas a put in a transaction reports a missing key first.
  checkLease(state, request);
  checkPrevious(state, request);
  return put(state, request);
}

/** Deletes a range. The caller must commit the deletion with `mvcc.end()`. */
export function applyDeleteRange(state: State, request: DeleteRangeRequest): DeleteRangeResult {
  const { mvcc } = state;
  state.counts.deletes++;
  if (request.rangeEnd === "") {
    const record = mvcc.get(request.key);
    if (record === null) return NONE_DELETED;
    remove(state, record);
    return request.prevKv ? { deleted: 1, prevKvs: [record] } : ONE_DELETED;
  }
  const records: KeyRecord[] = [];
  mvcc.visit(request.key, upperBound(request.rangeEnd), (record) => records.push(record) > 0);
  for (const record of records) remove(state, record);
  return { deleted: records.length, prevKvs: request.prevKv ? records : [] };
}

function remove(state: State, record: KeyRecord): void {
  state.leases.detach(record.key, record.lease);
  state.mvcc.delete(record);
}

/**
 * Applies a transaction. The caller must commit it with `mvcc.end()`.
 * @param respond if false, ranges are skipped and `responses` is left empty
 * @throws QuorateError before making any change
 */
export function applyTxn(state: State, request: TxnRequest, respond: boolean): TxnResult {
  const context: TxnContext = { outcomes: [], nextOutcome: 0, keysRead: 0, puts: 0, executed: 0 };
  plan(state, request, context);
  const responses: ResponseOp[] = [];
  const succeeded = execute(state, request, context, respond ? responses : null);
  if (context.executed > 1) state.counts.txns++;
  return { succeeded, responses };
}

/**
 * Executes a read-only transaction.
 * @throws QuorateError if a range is invalid or the response would be too large
 */
export function executeReadOnly(state: State, request: TxnRequest): TxnResult {
  assert(isReadOnly(request), "a transaction with writes must go through the log");
  return applyTxn(state, request, true);
}

function plan(state: State, request: TxnRequest, context: TxnContext): void {
  const { mvcc } = state;
  const succeeded = request.compare.every((compare) => evaluateCompare(mvcc, compare));
  context.outcomes.push(succeeded);
  for (const op of succeeded ? request.success : request.failure) {
    if (op.type === "txn") plan(state, op.request, context);
    else check(state, op, context);
  }
}

function check(state: State, op: RequestOp, context: TxnContext): void {
  const { mvcc } = state;
  if (op.type === "put") {
    context.puts++;
    checkPrevious(state, op.request);
    checkLease(state, op.request);
  } else if (op.type === "range") {
    const { revision } = op.request;
    if (revision > mvcc.revision) throw etcdErrors.futureRevision();
    if (revision !== 0 && revision < mvcc.compactRevision) throw etcdErrors.compacted();
    context.keysRead += maxKeysReturned(mvcc, op.request, context.puts, MAX_KEYS_READ + 1);
    if (context.keysRead > MAX_KEYS_READ) throw etcdErrors.requestTooLarge();
  }
}

/** Runs the planned branch and appends to `responses`. Returns whether the comparisons held. */
function execute(state: State, request: TxnRequest, context: TxnContext, responses: ResponseOp[] | null): boolean {
  const { mvcc, counts } = state;
  const succeeded = context.outcomes[context.nextOutcome++] === true;
  counts.ranges += request.compare.length;
  context.executed += request.compare.length;
  for (const op of succeeded ? request.success : request.failure) {
    if (op.type !== "txn") context.executed++;
    switch (op.type) {
      case "range":
        counts.ranges++;
        responses?.push({ type: "range", revision: mvcc.readRevision, result: executeRange(mvcc, op.request) });
        break;
      case "put": {
        const result = put(state, op.request);
        responses?.push({ type: "put", revision: mvcc.readRevision, result });
        break;
      }
      case "deleteRange": {
        const result = applyDeleteRange(state, op.request);
        responses?.push({ type: "deleteRange", revision: mvcc.readRevision, result });
        break;
      }
      case "txn": {
        const inner: ResponseOp[] = [];
        const succeeded = execute(state, op.request, context, responses === null ? null : inner);
        // etcd leaves the header of an inner transaction empty.
        responses?.push({ type: "txn", revision: 0, result: { succeeded, responses: inner } });
        break;
      }
      case "empty":
        break;
    }
  }
  return succeeded;
}

function put({ mvcc, leases, counts }: State, request: PutRequest): PutResult {
  counts.put(request);
  const previous = mvcc.get(request.key);
  const value = request.ignoreValue ? (previous?.value ?? "") : request.value;
  // Use the lease's own bigint, so that its records share one object.
  const leaseId = request.ignoreLease ? (previous?.lease ?? 0n) : request.lease;
  const lease = leaseId === 0n ? 0n : (leases.get(leaseId)?.id ?? 0n);
  leases.attach(previous?.key ?? request.key, lease, previous?.lease ?? 0n);
  mvcc.put(request.key, value, lease);
  return request.prevKv ? { prevKv: previous } : NO_PREVIOUS;
}

function checkLease({ leases }: State, { lease }: PutRequest): void {
  if (lease !== 0n && leases.get(lease) === null) throw etcdErrors.leaseNotFound();
}

function checkPrevious({ mvcc }: State, { key, ignoreValue, ignoreLease }: PutRequest): void {
  if ((ignoreValue || ignoreLease) && mvcc.get(key) === null) throw etcdErrors.keyNotFound();
}

/**
 * Returns true if a comparison holds for all keys in its range. A range without keys is evaluated like one missing key.
 */
function evaluateCompare(mvcc: Mvcc, compare: Compare): boolean {
  if (compare.rangeEnd === "") return evaluateForKey(mvcc.get(compare.key), compare);
  let found = false;
  let succeeded = true;
  mvcc.visit(compare.key, upperBound(compare.rangeEnd), (record) => {
    found = true;
    succeeded = evaluateForKey(record, compare);
    return succeeded;
  });
  return found ? succeeded : evaluateForKey(null, compare);
}

function evaluateForKey(kv: KeyValue | null, compare: Compare): boolean {
  // A client cannot distinguish a missing value from an empty one, so every value comparison on a missing key fails,
  // even "not equal".
  if (kv === null && compare.target === CompareTarget.value) return false;
  const order = compareTarget(kv, compare);
  switch (compare.result) {
    case CompareResult.equal:
      return order === 0;
    case CompareResult.notEqual:
      return order !== 0;
    case CompareResult.greater:
      return order > 0;
    case CompareResult.less:
      return order < 0;
    default:
      // etcd treats an unknown comparison operator as true, and an unknown target as equal.
      return true;
  }
}

/**
 * Returns a negative number, 0 or a positive number if the key's target field is less than, equal to or greater than
 * the operand.
 */
function compareTarget(kv: KeyValue | null, compare: Compare): number {
  switch (compare.target) {
    case CompareTarget.version:
      return (kv?.version ?? 0) - compare.version;
    case CompareTarget.create:
      return (kv?.createRevision ?? 0) - compare.createRevision;
    case CompareTarget.mod:
      return (kv?.modRevision ?? 0) - compare.modRevision;
    case CompareTarget.value:
      return order(kv?.value ?? "", compare.value);
    case CompareTarget.lease:
      return order(kv?.lease ?? 0n, compare.lease);
    default:
      return 0;
  }
}

function order<T extends string | bigint>(a: T, b: T): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
