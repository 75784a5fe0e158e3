/** Request builders for tests, with defaults for all optional fields. */
import {
  type Compare,
  CompareResult,
  CompareTarget,
  type DeleteRangeRequest,
  type KeyValue,
  type PutRequest,
  type RangeRequest,
  type RequestOp,
  type TxnRequest,
} from "../../../../shared/wire/kv.ts";
import { rangeRequest } from "../../../../shared/wire/range-request.ts";
import type { KvRequest } from "../client-calls.ts";

export const ALL_KEYS: { readonly key: string; readonly rangeEnd: string } = { key: "\0", rangeEnd: "\0" };

type PlainOp<Type extends KvRequest["type"]> = Extract<RequestOp, { type: Type }>;

export function read(key: string, overrides: Partial<RangeRequest> = {}): PlainOp<"range"> {
  return { type: "range", request: rangeRequest(key, overrides) };
}

export function put(key: string, value: string, overrides: Partial<PutRequest> = {}): PlainOp<"put"> {
  const request = { key, value, lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false, ...overrides };
  return { type: "put", request };
}

export function remove(key: string, overrides: Partial<DeleteRangeRequest> = {}): PlainOp<"deleteRange"> {
  return { type: "deleteRange", request: { key, rangeEnd: "", prevKv: false, ...overrides } };
}

export function txn(
  compare: readonly Compare[],
  success: readonly RequestOp[],
  failure: readonly RequestOp[] = [],
): { readonly type: "txn"; readonly request: TxnRequest } {
  return { type: "txn", request: { compare, success, failure } };
}

/** Builds an equality comparison. With the default values, the target "version" tests that the key does not exist. */
export function compare(key: string, target: keyof typeof CompareTarget, overrides: Partial<Compare> = {}): Compare {
  return {
    key,
    rangeEnd: "",
    target: CompareTarget[target],
    result: CompareResult.equal,
    version: 0,
    createRevision: 0,
    modRevision: 0,
    value: "",
    lease: 0n,
    ...overrides,
  };
}

/** Builds a key-value pair that was put once, at `modRevision`, unless `overrides` changes that. */
export function version(key: string, value: string, modRevision: number, overrides: Partial<KeyValue> = {}): KeyValue {
  return { key, value, modRevision, createRevision: modRevision, version: 1, lease: 0n, ...overrides };
}
