/** Rejects the requests that a cluster rejects, so that programs and data can move between the stores. */

import { checkRequest } from "../../../client/connection/remote/check-request.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { formatByteSize } from "../../../shared/wire/byte-size.ts";
import { CompareResult, CompareTarget, type RequestOp, type TxnRequest } from "../../../shared/wire/kv.ts";
import { checkTxnRequest, DEFAULT_MAX_TXN_OPS } from "../../../shared/wire/validate-request.ts";
import { MAX_KEY_BYTES, NO_END } from "./wire.ts";

/** The default of `--max-request-bytes`. */
export const DEFAULT_MAX_REQUEST_BYTES: number = 1.5 * 1024 * 1024;

/** @throws QuorateError if the request is invalid or too large */
export function checkTxn(request: TxnRequest, call: string, maxRequestBytes: number): void {
  checkRequest(request, call);
  checkTxnRequest(request, DEFAULT_MAX_TXN_OPS);
  const size = checkedSize(request, call);
  if (size <= maxRequestBytes) return;
  const limit = `the limit is ${formatByteSize(maxRequestBytes)}`;
  const remedy = "split the data, store it externally and write a reference, or raise maxRequestBytes";
  throw tooLarge(`${call}: request is too large: ${formatByteSize(size)}; ${limit}; ${remedy}`);
}

function checkedSize({ compare, success, failure }: TxnRequest, call: string): number {
  let size = 0;
  for (const { key, rangeEnd, value, target, result } of compare) {
    if (!(target >= 0 && target <= CompareTarget.lease && result >= 0 && result <= CompareResult.notEqual)) {
      throw invalidArgument(`${call}: a comparison has target ${target} and result ${result}: use the named constants`);
    }
    size += key.length + rangeEnd.length + value.length;
  }
  return size + checkedOpsSize(success, call) + checkedOpsSize(failure, call);
}

function checkedOpsSize(ops: readonly RequestOp[], call: string): number {
  let size = 0;
  for (const op of ops) {
    if (op.type === "txn") size += checkedSize(op.request, call);
    else if (op.type !== "empty") size += op.request.key.length;
    if (op.type !== "put") continue;
    size += op.request.value.length;
    if (op.request.key >= NO_END) {
      throw tooLarge(`${call}: a key starts with more than ${MAX_KEY_BYTES} bytes of 0xff: use a shorter key`);
    }
  }
  return size;
}

/** A write collects its events in one array, which PostgreSQL limits to 1 GiB. Each event has at least this overhead. */
export const DELETION_LIMIT = { perKey: 88, total: 1_073_741_824 } as const;

export function deletionTooLarge(call: string): QuorateError {
  const limit = formatByteSize(DELETION_LIMIT.total);
  return tooLarge(
    `${call}: the range holds over ${limit}, the limit of one write on PostgreSQL; delete smaller ranges`,
  );
}

function tooLarge(message: string): QuorateError {
  return new QuorateError("REQUEST_TOO_LARGE", GrpcStatus.invalidArgument, message);
}
