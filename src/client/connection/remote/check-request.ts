import { badValue } from "../../../shared/arguments/check.ts";
import type { Compare, TxnRequest } from "../../../shared/wire/kv.ts";

const NOT_A_BYTE = /[\u0100-\uffff]/;
const MIN_INT64 = -(2n ** 63n);
const MAX_UINT64 = 2n ** 64n - 1n;

/**
 * Rejects a raw request if the wire encoding would truncate a field: a string with a character above U+00FF, or a
 * bigint that does not fit in 64 bits.
 * @throws QuorateError INVALID_ARGUMENT
 */
export function checkRequest(request: object, call: string): void {
  if ("success" in request) return checkTxn(request as TxnRequest, call);
  for (const name in request) {
    const value: unknown = request[name as keyof object];
    checkField(value, call, name);
    if (Array.isArray(value)) for (const item of value) checkRequest(Object(item) as object, call);
    else if (typeof value === "object" && value !== null) checkRequest(value, call);
  }
}

/** Names the fields instead of enumerating them, because a batch has thousands of operations. */
function checkTxn({ compare, success, failure }: Partial<TxnRequest>, call: string): void {
  for (const comparison of compare ?? []) checkKeyFields(comparison, call);
  checkBranch(success ?? [], call);
  checkBranch(failure ?? [], call);
}

function checkBranch(operations: TxnRequest["success"], call: string): void {
  for (const operation of operations) {
    if (operation.type === "txn") checkTxn(operation.request, call);
    else if (operation.type !== "empty") checkKeyFields(operation.request, call);
  }
}

function checkKeyFields({ key, rangeEnd, value, lease }: Partial<Compare>, call: string): void {
  checkField(key, call, "key");
  checkField(rangeEnd, call, "rangeEnd");
  checkField(value, call, "value");
  checkField(lease, call, "lease");
}

function checkField(value: unknown, call: string, name: string): void {
  if (!value) return;
  if (typeof value === "string" && NOT_A_BYTE.test(value)) {
    throw badValue(value, call, name, "give a byte string (one character per byte), or use kv, which encodes text");
  }
  if (typeof value === "bigint" && (value < MIN_INT64 || value > MAX_UINT64)) {
    throw badValue(value, call, name, "give a 64-bit integer");
  }
}
