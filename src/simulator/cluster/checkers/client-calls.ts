/** Types and helpers that classify and inspect client calls for the checkers. */
import type {
  Compare,
  KeyValue,
  RangeRequest,
  RequestOp,
  ResponseOp,
  TxnRequest,
  TxnResult,
} from "../../../shared/wire/kv.ts";
import type { Call, ClientRequest, ClientResult, EventTime, Outcome } from "../history.ts";

/** A key-value request: any client request except a compaction or a lease request. */
export type KvRequest = Extract<ClientRequest, { type: "range" | "put" | "deleteRange" | "txn" }>;
export type KvResult = Extract<ClientResult, { type: "range" | "put" | "deleteRange" | "txn" }>;

/** A call that returned a response instead of an error. A transaction counts even if its comparisons failed. */
export interface SuccessfulCall extends Call {
  readonly returned: EventTime;
  readonly outcome: Extract<Outcome, { type: "succeeded" }>;
}

export interface SuccessfulKvCall extends SuccessfulCall {
  readonly request: KvRequest;
  readonly outcome: { readonly type: "succeeded"; readonly revision: number; readonly result: KvResult };
}

export function isSuccessful(call: Call): call is SuccessfulCall {
  return call.outcome?.type === "succeeded" && call.returned !== null;
}

/** Returns true if the outcome of the call is unknown, which includes a call still in flight when the run ends. */
export function isUnknown(call: Call): boolean {
  return call.outcome === null || call.outcome.type === "unknown";
}

export function isRefused(call: Call): boolean {
  return call.outcome?.type === "refused";
}

export function isKvRequest(request: ClientRequest): request is KvRequest {
  return request.type === "range" || request.type === "put" || request.type === "deleteRange" || request.type === "txn";
}

export function isSuccessfulKv(call: Call): call is SuccessfulKvCall {
  return isSuccessful(call) && isKvRequest(call.request);
}

/**
 * Returns true for a read served from a member's local state: a serializable range, or a transaction that contains only
 * serializable ranges.
 */
export function isSerializable(request: ClientRequest): boolean {
  if (request.type === "range") return request.request.serializable;
  if (request.type !== "txn") return false;
  const ops = [...request.request.success, ...request.request.failure];
  return ops.length > 0 && ops.every((op) => op.type === "range" && op.request.serializable);
}

/** Returns true if any branch of the request contains a put or a delete. */
export function mayWrite(request: ClientRequest): boolean {
  let found = false;
  if (isKvRequest(request)) visitOps(request, ({ type }) => (found ||= type !== "range"));
  return found;
}

/** Returns true if the result shows that the call changed a key, and so created a new revision. */
export function hasChanged(result: ClientResult): boolean {
  switch (result.type) {
    case "put":
      return true;
    case "deleteRange":
      return result.result.deleted > 0;
    case "txn":
      return txnHasChanged(result.result);
    case "range":
    case "compact":
    case "leaseGrant":
    case "leaseRevoke":
    case "leaseKeepAlive":
      return false;
  }
}

function txnHasChanged({ responses }: TxnResult): boolean {
  return responses.some((response) => {
    if (response.type === "txn") return txnHasChanged(response.result);
    return response.type === "put" || (response.type === "deleteRange" && response.result.deleted > 0);
  });
}

/** Returns all range requests in `request`, from every transaction branch. */
export function rangesOf(request: ClientRequest): RangeRequest[] {
  const ranges: RangeRequest[] = [];
  if (!isKvRequest(request)) return ranges;
  visitOps(request, (op) => {
    if (op.type === "range") ranges.push(op.request);
  });
  return ranges;
}

/** Returns true if the request returns every key in its range at the current revision, with no limit or filter. */
export function returnsAllKeys({ revision, limit, countOnly, ...filters }: RangeRequest): boolean {
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = filters;
  const bounds = [minModRevision, maxModRevision, minCreateRevision, maxCreateRevision];
  return revision <= 0 && limit <= 0 && !countOnly && bounds.every((bound) => bound === 0);
}

/** An executed operation and its response. */
export type ExecutedOp =
  | (Extract<RequestOp, { type: "range" }> & { readonly response: Extract<ResponseOp, { type: "range" }> })
  | (Extract<RequestOp, { type: "put" }> & { readonly response: Extract<ResponseOp, { type: "put" }> })
  | (Extract<RequestOp, { type: "deleteRange" }> & { readonly response: Extract<ResponseOp, { type: "deleteRange" }> });

/**
 * Returns the operations that a successful call executed, including those of nested transactions. Omits operations
 * whose response is missing or has the wrong type.
 */
export function executedOps({ request, outcome }: SuccessfulKvCall): ExecutedOp[] {
  const { result, revision } = outcome;
  if (request.type === "txn") return result.type === "txn" ? executedInTxn(request.request, result.result) : [];
  if (request.type !== result.type) return [];
  return [{ ...request, response: { ...result, revision } } as ExecutedOp];
}

function executedInTxn(txn: TxnRequest, result: TxnResult): ExecutedOp[] {
  const ops = result.succeeded ? txn.success : txn.failure;
  return ops.flatMap((op, at): ExecutedOp[] => {
    const response = result.responses[at];
    if (response === undefined || response.type !== op.type) return [];
    if (op.type === "txn") return response.type === "txn" ? executedInTxn(op.request, response.result) : [];
    return [{ ...op, response } as ExecutedOp];
  });
}

/** Visits every key-value pair in the response. `hasValue` is false for a keys-only read. */
export function forEachKv(call: SuccessfulKvCall, visit: (kv: KeyValue, hasValue: boolean) => void): void {
  for (const op of executedOps(call)) {
    switch (op.type) {
      case "range":
        for (const kv of op.response.result.kvs) visit(kv, !op.request.keysOnly);
        break;
      case "put":
        if (op.response.result.prevKv !== null) visit(op.response.result.prevKv, true);
        break;
      case "deleteRange":
        for (const kv of op.response.result.prevKvs) visit(kv, true);
        break;
    }
  }
}

type PlainOp = Exclude<RequestOp, { type: "txn" } | { type: "empty" }>;

/** Visits every operation that a request may execute, in both branches and in nested transactions. */
export function visitOps(op: RequestOp, visit: (op: PlainOp) => void): void {
  if (op.type === "empty") return;
  if (op.type !== "txn") return visit(op);
  for (const inner of op.request.success) visitOps(inner, visit);
  for (const inner of op.request.failure) visitOps(inner, visit);
}

/** Visits every comparison of a request, including those of nested transactions. */
export function visitCompares(op: RequestOp, visit: (compare: Compare) => void): void {
  if (op.type !== "txn") return;
  for (const compare of op.request.compare) visit(compare);
  for (const inner of op.request.success) visitCompares(inner, visit);
  for (const inner of op.request.failure) visitCompares(inner, visit);
}
