import { badValue } from "../../../shared/arguments/check.ts";

const NOT_A_BYTE = /[\u0100-\uffff]/;
const MIN_INT64 = -(2n ** 63n);
const MAX_UINT64 = 2n ** 64n - 1n;

/**
 * Rejects a raw request if the wire encoding would truncate a field: a string with a character above U+00FF, or a
 * bigint that does not fit in 64 bits.
 * @throws QuorateError INVALID_ARGUMENT
 */
export function checkRequest(request: object, call: string): void {
  for (const name in request) {
    const value: unknown = request[name as keyof object];
    if (!value) continue;
    if (typeof value === "string" && NOT_A_BYTE.test(value)) {
      throw badValue(value, call, name, "give a byte string (one character per byte), or use kv, which encodes text");
    }
    if (typeof value === "bigint" && (value < MIN_INT64 || value > MAX_UINT64)) {
      throw badValue(value, call, name, "give a 64-bit integer");
    }
    if (Array.isArray(value)) for (const item of value) checkRequest(item as object, call);
    else if (typeof value === "object") checkRequest(value, call);
  }
}
