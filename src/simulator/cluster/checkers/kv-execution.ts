/**
 * Executes etcd's puts, deletes, ranges and transactions against a view of a store, to compute their changes and
 * validate their responses. This implementation is independent of the code under test.
 *
 * For keys that the view does not cover, the response is trusted. If there is no response, all possible effects are
 * returned.
 */
import type {
  ByteString,
  DeleteRangeRequest,
  KeyValue,
  PutRequest,
  RangeRequest,
  RequestOp,
  ResponseOp,
  TxnRequest,
  TxnResult,
} from "../../../shared/wire/kv.ts";
import { hasChanged, type KvRequest, type SuccessfulKvCall } from "./client-calls.ts";
import { compareText, quoted } from "./describe.ts";
import { isInRange, type KeyRange } from "./key-range.ts";
import {
  type Discrepancy,
  differenceOfLists,
  differenceOfRanges,
  differenceText,
  isSameOrNone,
  rangeResult,
} from "./key-values.ts";
import { possibleBranches } from "./kv-comparison.ts";
import type { StoreView } from "./store-view.ts";

/**
 * The state of a key after a call. `kv` is null if the key was deleted. Changes are recorded only for keys that the
 * view covers.
 */
export interface KeyChange {
  readonly key: ByteString;
  readonly kv: KeyValue | null;
}

export interface Execution {
  /** The changes in operation order. */
  readonly changes: readonly KeyChange[];
  /** The first discrepancy found, or null if the response is correct. */
  readonly discrepancy: Discrepancy | null;
}

interface Plan {
  readonly succeeded: boolean;
  readonly ops: readonly PlannedOp[];
}

type PlannedOp = Exclude<RequestOp, { type: "txn" }> | { readonly type: "txn"; readonly plan: Plan };

/**
 * Executes a successful call and validates its response. Any changes are made at the revision in the response header.
 */
export function executeSuccessful(view: StoreView, { request, outcome }: SuccessfulKvCall): Execution {
  const { revision, result } = outcome;
  if (request.type !== result.type) {
    const text = `a ${request.type} returned the result of a ${result.type}`;
    return { changes: [], discrepancy: { text, blamed: [] } };
  }
  const execution = new Executor(view, revision, hasChanged(result) ? revision - 1 : revision);
  if (request.type === "txn") {
    const actual = (result as { readonly result: TxnResult }).result;
    const possible = possiblePlans(view, request.request);
    const plan = possible.find((candidate) => matchesResult(candidate, actual));
    if (plan === undefined) return { changes: [], discrepancy: wrongBranch(request.request, actual) };
    execution.runTxn(plan, actual);
  } else {
    execution.run(request, { ...result, revision });
  }
  return execution;
}

/**
 * Returns every list of changes that a call with an unknown outcome could make at `revision`. Omits executions that
 * would be rejected.
 */
export function possibleEffects(view: StoreView, request: KvRequest, revision: number): (readonly KeyChange[])[] {
  const alternatives: readonly PlannedOp[] =
    request.type === "txn" ? possiblePlans(view, request.request).map((plan) => ({ type: "txn", plan })) : [request];
  return alternatives.flatMap((alternative) => {
    const execution = new Executor(view, revision, revision - 1);
    execution.run(alternative, null);
    return execution.discrepancy === null ? [execution.changes] : [];
  });
}

/**
 * Returns the possible execution plans. All comparisons, including nested ones, are evaluated against the state before
 * the transaction.
 */
function possiblePlans(view: StoreView, txn: TxnRequest): Plan[] {
  return possibleBranches(view, txn).flatMap((succeeded) => {
    let lists: PlannedOp[][] = [[]];
    for (const op of succeeded ? txn.success : txn.failure) {
      const alternatives: PlannedOp[] =
        op.type === "txn" ? possiblePlans(view, op.request).map((plan) => ({ type: "txn", plan })) : [op];
      lists = lists.flatMap((list) => alternatives.map((alternative) => [...list, alternative]));
    }
    return lists.map((ops) => ({ succeeded, ops }));
  });
}

function matchesResult(plan: Plan, { succeeded, responses }: TxnResult): boolean {
  if (plan.succeeded !== succeeded || plan.ops.length !== responses.length) return false;
  return plan.ops.every((op, at) => {
    const response = responses[at] as ResponseOp;
    if (op.type !== "txn") return op.type === response.type;
    return response.type === "txn" && matchesResult(op.plan, response.result);
  });
}

function wrongBranch(txn: TxnRequest, { succeeded }: TxnResult): Discrepancy {
  const compares = comparesOf(txn);
  const text = `it ${succeeded ? "succeeded" : "failed"} with these responses, which does not follow from ${
    compares.map(compareText).join(", ") || "having no comparison"
  }`;
  return { text, blamed: compares };
}

function comparesOf({ compare, success, failure }: TxnRequest): TxnRequest["compare"] {
  const inner = [...success, ...failure].flatMap((op) => (op.type === "txn" ? comparesOf(op.request) : []));
  return [...compare, ...inner];
}

/** Executes one call. The response arguments are null if the call has no response. */
class Executor implements Execution {
  readonly changes: KeyChange[] = [];
  discrepancy: Discrepancy | null = null;
  readonly #view: StoreView;
  readonly #revision: number;
  readonly #revisionBefore: number;
  /** The revision expected in the header of a nested response. It advances with the first change. */
  #headerRevision: number;
  readonly #changed = new Map<ByteString, KeyValue | null>();

  constructor(view: StoreView, revision: number, revisionBefore: number) {
    this.#view = view;
    this.#revision = revision;
    this.#revisionBefore = revisionBefore;
    this.#headerRevision = revisionBefore;
  }

  run(op: PlannedOp, response: ResponseOp | null): void {
    switch (op.type) {
      case "range":
        this.#range(op.request, response?.type === "range" ? response.result : null);
        break;
      case "put":
        this.#put(op.request, response?.type === "put" ? response.result : null);
        break;
      case "deleteRange":
        this.#delete(op.request, response?.type === "deleteRange" ? response.result : null);
        break;
      case "txn":
        this.runTxn(op.plan, response?.type === "txn" ? response.result : null);
        return;
      case "empty":
        return;
    }
    if (response !== null && response.revision !== this.#headerRevision) {
      const text = `a ${op.type} has revision ${response.revision} in its header, but it was ${this.#headerRevision}`;
      this.#report({ text, blamed: [] });
    }
  }

  runTxn({ ops }: Plan, result: TxnResult | null): void {
    ops.forEach((op, at) => this.run(op, result?.responses[at] ?? null));
  }

  #range(request: RangeRequest, actual: Extract<ResponseOp, { type: "range" }>["result"] | null): void {
    if (request.revision > this.#revisionBefore) {
      const text = `a range at revision ${request.revision} must be refused, because the store was at revision ${this.#revisionBefore}`;
      this.#report({ text, blamed: [] });
    }
    if (actual === null) return;
    const liveKvs = request.revision > 0 ? this.#view.liveKvs(request, request.revision) : this.#liveKvs(request);
    if (this.#view.covers(request)) {
      this.#report(differenceOfRanges(rangeResult(liveKvs, request), actual, request));
    } else if (request.limit <= 0 && !request.countOnly) {
      const expected = rangeResult(liveKvs, request);
      const known = actual.kvs.filter(({ key }) => this.#covers(key));
      this.#report(differenceOfLists(expected.kvs, known, request, request.keysOnly));
    }
  }

  #put(request: PutRequest, actual: Extract<ResponseOp, { type: "put" }>["result"] | null): void {
    const { key } = request;
    this.#headerRevision = this.#revision;
    if (!this.#covers(key)) return;
    const range = { key, rangeEnd: "" };
    // With `ignoreValue` or `ignoreLease`, the key must have existed before the call, even if an earlier operation of
    // the same transaction creates it.
    if ((request.ignoreValue || request.ignoreLease) && this.#view.liveKvs(range, null).length === 0) {
      const text = `a put that keeps the value or lease of ${quoted(key)} must be refused, because the key did not exist`;
      this.#report({ text, blamed: [range] });
      return;
    }
    const previous = this.#liveKvs(range)[0] ?? null;
    const actualPrevKv = actual?.prevKv ?? null;
    const expectedPrevKv = request.prevKv ? previous : null;
    if (actual !== null && !isSameOrNone(actualPrevKv, expectedPrevKv)) {
      const text = `wrong previous version: ${differenceText(key, expectedPrevKv, actualPrevKv)}`;
      this.#report({ text, blamed: [range] });
    }
    this.#change(key, {
      key,
      createRevision: previous?.createRevision ?? this.#revision,
      modRevision: this.#revision,
      version: (previous?.version ?? 0) + 1,
      value: request.ignoreValue ? (previous?.value ?? "") : request.value,
      lease: request.ignoreLease ? (previous?.lease ?? 0n) : request.lease,
    });
  }

  #delete(request: DeleteRangeRequest, actual: Extract<ResponseOp, { type: "deleteRange" }>["result"] | null): void {
    const deletedKvs = this.#liveKvs(request);
    for (const { key } of deletedKvs) this.#change(key, null);
    if (actual === null) return;
    if (actual.deleted > 0) this.#headerRevision = this.#revision;
    const actualPrevKvs = actual.prevKvs.filter(({ key }) => this.#covers(key));
    this.#report(differenceOfLists(request.prevKv ? deletedKvs : [], actualPrevKvs, request));
    const isCovered = this.#view.covers(request);
    if (actual.deleted === deletedKvs.length || (!isCovered && actual.deleted > deletedKvs.length)) return;
    const keys = deletedKvs.map(({ key }) => quoted(key)).join(", ");
    const text = `the response reports ${actual.deleted} deleted keys, but there were ${deletedKvs.length}${keys && `: ${keys}`}`;
    this.#report({ text, blamed: [request] });
  }

  #covers(key: ByteString): boolean {
    return this.#view.covers({ key, rangeEnd: "" });
  }

  #liveKvs(range: KeyRange): readonly KeyValue[] {
    const before = this.#view.liveKvs(range, null);
    if (this.#changed.size === 0) return before;
    const liveKvs = before.filter(({ key }) => !this.#changed.has(key));
    for (const [key, kv] of this.#changed) if (kv !== null && isInRange(key, range)) liveKvs.push(kv);
    return liveKvs.sort((a, b) => (a.key < b.key ? -1 : 1));
  }

  #change(key: ByteString, kv: KeyValue | null): void {
    this.changes.push({ key, kv });
    this.#changed.set(key, kv);
    this.#headerRevision = this.#revision;
  }

  #report(discrepancy: Discrepancy | null): void {
    this.discrepancy ??= discrepancy;
  }
}
