/** Builds a transaction's result from the response of the SQL functions `read` and `write`. */
import { assert } from "../../../errors.ts";
import type { KeyValue, RequestOp, ResponseOp, TxnRequest, TxnResult, WatchEvent } from "../../../shared/wire/kv.ts";
import type { Plan } from "./plan.ts";
import { rangeResult } from "./ranges.ts";
import { byKey, decodeEvents, type Reader } from "./wire.ts";

/** In a binary array, each boolean follows its length. */
const BYTES_PER_BOOLEAN = 5;
const TAG = { range: 0x52, undo: 0x55, deleted: 0x44, deletedWithValue: 0x45, replaced: 0x50 } as const;

/** What the response says, by the number of the operation. */
interface Outcomes {
  readonly counts: Float64Array;
  readonly kvs: Map<number, KeyValue[]>;
  readonly later: Map<number, readonly WatchEvent[]>;
  /** By the index of the root. */
  readonly hasDeleted: boolean[];
}

export interface RootResult {
  readonly result: TxnResult;
  /** The store's revision after this transaction. */
  readonly revision: number;
}

/** @param revision the store's revision after the transaction */
export function txnResult(plan: Plan, body: Reader, revision: number): TxnResult {
  const [only] = rootResults(plan, body, revision);
  assert(only !== undefined, "a plan has no transaction");
  return only.result;
}

/** @param lastRevision the store's revision after all the plan's transactions */
export function rootResults(plan: Plan, body: Reader, lastRevision: number): RootResult[] {
  const branches = body.bytes(BYTES_PER_BOOLEAN * (2 * plan.txnCount + 1));
  const isTaken = (branch: number): boolean => branches[BYTES_PER_BOOLEAN * branch - 1] === 1;
  const { counts, kvs, later, hasDeleted } = readOutcomes(plan, body);
  const hasChanged = plan.roots.map(({ putBranches }, at) => hasDeleted[at] === true || putBranches.some(isTaken));
  let revision = lastRevision - hasChanged.filter(Boolean).length;
  let current = revision;
  let txns = 0;
  let operations = 0;

  const responseOf = (op: RequestOp): ResponseOp => {
    assert(op.type !== "empty", "an empty operation was planned");
    if (op.type === "txn") return { type: "txn", revision: 0, result: resultOf(op.request) };
    const operation = operations++;
    const count = counts[operation] ?? 0;
    const found = count === 0 && op.type !== "range" ? undefined : kvs.get(operation);
    if (op.type === "range") {
      const result = rangeResult(op.request, found ?? [], count, later.get(operation) ?? []);
      return { type: op.type, revision: current, result };
    }
    if (op.type === "put" || count > 0) current = revision;
    if (op.type === "put") return { type: op.type, revision: current, result: { prevKv: found?.[0] ?? null } };
    return { type: op.type, revision: current, result: { deleted: count, prevKvs: found?.sort(byKey) ?? [] } };
  };
  const skip = (op: RequestOp): void => {
    if (op.type !== "txn") {
      operations++;
      return;
    }
    txns++;
    op.request.failure.forEach(skip);
    op.request.success.forEach(skip);
  };
  const resultOf = ({ success, failure }: TxnRequest): TxnResult => {
    const succeeded = isTaken(2 * ++txns);
    if (succeeded) failure.forEach(skip);
    const responses = (succeeded ? success : failure).map(responseOf);
    if (!succeeded) success.forEach(skip);
    return { succeeded, responses };
  };
  return plan.roots.map(({ request }, at) => {
    // As in etcd, the operations before the first change report the previous revision.
    current = revision;
    if (hasChanged[at] === true) revision++;
    return { result: resultOf(request), revision };
  });
}

/** Each record is a tag and the index of its entry, followed by data that depends on the tag. */
function readOutcomes({ roots, operations }: Plan, body: Reader): Outcomes {
  const counts = new Float64Array(operations.length);
  const outcomes: Outcomes = { counts, kvs: new Map(), later: new Map(), hasDeleted: [] };
  while (body.hasMore) {
    const tag = body.byte();
    const operation = operations[body.int() - 1];
    assert(operation !== undefined, "a response refers to an operation that was not sent");
    if (tag === TAG.range) {
      counts[operation] = body.number();
      const kvs: KeyValue[] = [];
      for (let remaining = body.int(); remaining > 0; remaining--) kvs.push(body.kv());
      outcomes.kvs.set(operation, kvs);
    } else if (tag === TAG.undo) {
      outcomes.later.set(operation, decodeEvents([body.bytes(body.int())]));
    } else {
      counts[operation] = (counts[operation] ?? 0) + 1;
      if (tag !== TAG.replaced) outcomes.hasDeleted[roots.findIndex(({ end }) => operation < end)] = true;
      if (tag === TAG.deleted) continue;
      const previous = outcomes.kvs.get(operation);
      if (previous === undefined) outcomes.kvs.set(operation, [body.kv()]);
      else previous.push(body.kv());
    }
  }
  return outcomes;
}
