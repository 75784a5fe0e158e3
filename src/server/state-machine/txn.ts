/**
 * Puts, deletions and transactions, with etcd's exact meaning (`server/etcdserver/txn/txn.go`).
 *
 * A transaction runs in two passes, so that it does everything or nothing:
 *
 * 1. *Plan*: evaluate the comparisons and validate the selected operations (revisions of ranges, leases of puts, keys
 *    that must exist). As in etcd, a nested comparison sees the state before the outermost transaction.
 * 2. *Execute* in order; each operation sees the ones before. All changes have one revision. Nothing fails here.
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
import type { Leases } from "./leases.ts";
import type { Mvcc } from "./mvcc.ts";
import type { OperationCounts } from "./operation-counts.ts";
import { executeRange, maxKeysReturned, upperBound } from "./range.ts";
import type { KeyRecord } from "./record.ts";

/**
 * Keys that the ranges of one transaction may answer with, all together: no answer has room for more. All members carry
 * out a transaction that writes, and do so again when they start. One that took more memory than they have would end
 * them all, each time.
 */
export const MAX_KEYS_READ = 10_000_000;

/** What transactions work on. */
export interface State {
  readonly mvcc: Mvcc;
  readonly leases: Leases;
  counts: OperationCounts;
}

/** What the two passes over a transaction keep track of. */
interface TxnContext {
  /** Whether the comparisons held, for each transaction that runs, in execution order. */
  readonly outcomes: boolean[];
  nextOutcome: number;
  /** Upper bounds on the keys that the planned operations return, and on those that they add. */
  keysRead: number;
  puts: number;
  /** Comparisons and operations executed. */
  executed: number;
}

/** Most results are one of these. They are immutable, so all responses share them. */
const NO_PREVIOUS: PutResult = { prevKv: null };
const NONE_DELETED: DeleteRangeResult = { deleted: 0, prevKvs: [] };
const ONE_DELETED: DeleteRangeResult = { deleted: 1, prevKvs: [] };

/** Whether a transaction can be answered without the log. One that holds another never is, as in etcd. */
export function isReadOnly(request: TxnRequest): boolean {
  return request.success.every(isRange) && request.failure.every(isRange);
}

function isRange(op: RequestOp): boolean {
  return op.type === "range";
}

/** Whether a transaction only reads, and contents itself with what this member has. */
export function isSerializable(request: TxnRequest): boolean {
  return [...request.success, ...request.failure].every((op) => op.type === "range" && op.request.serializable);
}

/** Whether a transaction may put something, at any depth. */
export function hasPuts(request: TxnRequest): boolean {
  return request.success.some(mayPut) || request.failure.some(mayPut);
}

function mayPut(op: RequestOp): boolean {
  return op.type === "put" || (op.type === "txn" && hasPuts(op.request));
}

/** Makes one put, in a write transaction that the caller ends. @throws QuorateError before any change */
export function applyPut(state: State, request: PutRequest): PutResult {
  // A put of its own names a missing lease first, one in a transaction a missing key.
  checkLease(state, request);
  checkPrevious(state, request);
  return put(state, request);
}

/** Deletes a range, in a write transaction that the caller ends. */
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
 * Makes a transaction, within a write transaction that the caller ends.
 * @param respond false: skip the ranges and leave `responses` empty
 * @throws QuorateError before any change
 */
export function applyTxn(state: State, request: TxnRequest, respond: boolean): TxnResult {
  const context: TxnContext = { outcomes: [], nextOutcome: 0, keysRead: 0, puts: 0, executed: 0 };
  plan(state, request, context);
  const responses: ResponseOp[] = [];
  const succeeded = execute(state, request, context, respond ? responses : null);
  if (context.executed > 1) state.counts.txns++;
  return { succeeded, responses };
}

/** Answers a transaction that does not write. @throws QuorateError */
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
  // The lease's own number, so that records share one object.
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

/** Whether a comparison holds for all keys in its range. */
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
  // No value at all can be told apart from an empty one by no client, so nothing holds for it, not even "not equal".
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
      // etcd takes a result it does not know for true, and a target it does not know for equal.
      return true;
  }
}

/** Negative, 0 or positive, as what a key has is less than, equal to or greater than what it is compared with. */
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
