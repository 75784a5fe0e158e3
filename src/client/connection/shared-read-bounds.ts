/** What a request that several reads share may contain, on every store. */
import type { RangeRequest, TxnRequest } from "../../shared/wire/kv.ts";

const MAX_REQUEST_BYTES = 128 * 1024;
const MAX_ROWS = 64;

/** Returns the part of a shared request's operations or bytes that a read takes. */
export function shareOf({ compare, success, failure }: TxnRequest, maxOps: number): number {
  const ops = [...success, ...failure];
  let bytes = 0;
  for (const { key, value } of compare) bytes += key.length + value.length;
  for (const op of ops) {
    if (op.type === "range") bytes += op.request.key.length + (op.request.rangeEnd || op.request.key).length;
  }
  return Math.max((compare.length + ops.length) / maxOps, bytes / MAX_REQUEST_BYTES);
}

/** If so, and the shared response has `more`, the read must be repeated alone. */
export function wantsMoreRows({ limit, rangeEnd, countOnly }: RangeRequest): boolean {
  return rangeEnd !== "" && !countOnly && (limit <= 0 || limit > MAX_ROWS);
}

export function withFewRows(request: RangeRequest): RangeRequest {
  if (!wantsMoreRows(request)) return request;
  // Only a request with a limit of its own skips the keys without a lease.
  return { ...request, limit: MAX_ROWS, leasedOnly: request.leasedOnly === true && request.limit > 0 };
}
