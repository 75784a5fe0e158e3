/** Builds requests and comparisons for etcd's KV service, with defaults for omitted fields. Keys are byte strings. */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import {
  type ByteString,
  type Compare,
  CompareResult,
  CompareTarget,
  type DeleteRangeRequest,
  type LeaseId,
  type PutRequest,
  type RangeRequest,
  type RequestOp,
  type ResponseOp,
} from "../../shared/wire/kv.ts";
import { rangeRequest } from "../../shared/wire/range-request.ts";

export { rangeRequest };

/** The `rangeEnd` of a range that has no upper bound. */
export const NO_END: ByteString = "\0";

/** Returns the exclusive end of the range of keys with this prefix. For an empty prefix, the range is unbounded. */
export function prefixEnd(prefix: ByteString): ByteString {
  // Find the last byte that can be incremented, skipping trailing 0xff bytes.
  let at = prefix.length - 1;
  while (at >= 0 && prefix.charCodeAt(at) === 0xff) at--;
  if (at < 0) return NO_END;
  return prefix.slice(0, at) + String.fromCharCode(prefix.charCodeAt(at) + 1);
}

/** Returns the `key` and `rangeEnd` that select all keys with this prefix. */
export function prefixRange(prefix: ByteString): { readonly key: ByteString; readonly rangeEnd: ByteString } {
  return { key: prefix === "" ? NO_END : prefix, rangeEnd: prefixEnd(prefix) };
}

export function putRequest(key: ByteString, value: ByteString, lease: LeaseId = 0n): PutRequest {
  return { key, value, lease, prevKv: false, ignoreValue: false, ignoreLease: false };
}

export function deleteRequest(key: ByteString, rangeEnd: ByteString = ""): DeleteRangeRequest {
  return { key, rangeEnd, prevKv: false };
}

export function getOp(key: ByteString, options: Partial<Omit<RangeRequest, "key">> = {}): RequestOp {
  return { type: "range", request: rangeRequest(key, options) };
}

export function putOp(key: ByteString, value: ByteString, lease: LeaseId = 0n): RequestOp {
  return { type: "put", request: putRequest(key, value, lease) };
}

export function deleteOp(key: ByteString, rangeEnd: ByteString = ""): RequestOp {
  return { type: "deleteRange", request: deleteRequest(key, rangeEnd) };
}

/** Deletes all keys that start with `prefix`. */
export function deletePrefixOp(prefix: ByteString): RequestOp {
  return deleteOp(prefix, prefixEnd(prefix));
}

/** A comparison operator. */
export type Relation = "=" | "!=" | "<" | ">";

const RELATIONS: Readonly<Record<Relation, CompareResult>> = {
  "=": CompareResult.equal,
  "!=": CompareResult.notEqual,
  "<": CompareResult.less,
  ">": CompareResult.greater,
};

/** The field of a key to compare, and the value to compare it with. Exactly one field is set. */
export type Compared =
  | { readonly version: number }
  | { readonly createRevision: number }
  | { readonly modRevision: number }
  | { readonly value: ByteString }
  | { readonly lease: LeaseId };

/**
 * Builds a transaction condition. For a missing key, all numeric fields are 0, and every comparison of the value is
 * false.
 */
export function comparison(
  key: ByteString,
  compared: Compared,
  relation: Relation = "=",
  rangeEnd: ByteString = "",
): Compare {
  const { version = 0, createRevision = 0, modRevision = 0, value = "", lease = 0n }: Partial<Compare> = compared;
  const target = targetOf(compared);
  return { key, rangeEnd, result: RELATIONS[relation], target, version, createRevision, modRevision, value, lease };
}

function targetOf(compared: Compared): CompareTarget {
  if ("version" in compared) return CompareTarget.version;
  if ("createRevision" in compared) return CompareTarget.create;
  if ("modRevision" in compared) return CompareTarget.mod;
  return "value" in compared ? CompareTarget.value : CompareTarget.lease;
}

/** Builds a condition that holds if the key does not exist or, with `rangeEnd`, if the range contains no keys. */
export function isAbsent(key: ByteString, rangeEnd: ByteString = ""): Compare {
  return comparison(key, { createRevision: 0 }, "=", rangeEnd);
}

/** Builds a condition that holds if the key was created at this revision, regardless of later updates. */
export function isCreatedAt(key: ByteString, createRevision: number): Compare {
  return comparison(key, { createRevision });
}

/** Returns the range result at `index` in a transaction's responses. A negative index counts from the end. */
export function rangeAt(
  responses: readonly ResponseOp[],
  index: number,
): Extract<ResponseOp, { type: "range" }>["result"] {
  const response = responses[index < 0 ? responses.length + index : index];
  if (response?.type !== "range") {
    const found = response?.type ?? "missing";
    throw new QuorateError("BAD_ANSWER", GrpcStatus.internal, `transaction response ${index} is ${found}, not a range`);
  }
  return response.result;
}
