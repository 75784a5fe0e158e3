/**
 * Implements the consistency levels with etcd's two kinds of read: linearizable, and serializable (from the member's
 * local state).
 *
 * The weaker levels try a serializable read first and check the revision in its response header, which is the revision
 * of the state that was read. If that is too old, or no sufficient revision is known, they use a linearizable read.
 */
import type { Clock } from "../../../environment.ts";
import { QuorateError } from "../../../errors.ts";
import type { RequestOp, ResponseHeader, TxnRequest } from "../../../shared/wire/kv.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import { storeErrors } from "../errors.ts";
import type { Consistency } from "../store.ts";
import type { Freshness } from "./freshness.ts";

/** Performs a serializable or linearizable read. */
export type Read<Response> = (serializable: boolean) => Promise<Response>;

/**
 * Performs a read at the given consistency level.
 * @throws QuorateError any error of `read`; INVALID_ARGUMENT for an invalid consistency level
 */
export async function readWithConsistency<Response extends { readonly header: ResponseHeader }>(
  consistency: Consistency,
  freshness: Freshness,
  clock: Clock,
  read: Read<Response>,
): Promise<Response> {
  const needed = revisionNeeded(consistency, freshness, clock);
  if (needed === null) return read(false);
  try {
    const response = await read(true);
    if (response.header.revision >= needed) return response;
  } catch (error) {
    // Fall back to a linearizable read after FUTURE_REVISION: this member does not have the requested revision yet, but
    // the cluster may.
    if (!(error instanceof QuorateError && error.code === "FUTURE_REVISION") || consistency === "serializable")
      throw error;
  }
  return read(false);
}

/** Returns the minimum revision that a serializable response must have, or null if a linearizable read is required. */
function revisionNeeded(consistency: Consistency, freshness: Freshness, clock: Clock): number | null {
  if (typeof consistency === "object" && consistency !== null) {
    const { maxStalenessMs } = consistency;
    if (typeof maxStalenessMs === "number" && maxStalenessMs >= 0)
      return freshness.revisionAt(clock.now() - maxStalenessMs);
    throw storeErrors.invalidArgument(`maxStalenessMs is ${String(maxStalenessMs)}: it must be 0 ms or more`);
  }
  switch (consistency) {
    case "linearizable":
      return null;
    case "serializable":
      return 0;
    case "session":
      return freshness.seen;
    default:
      throw storeErrors.invalidArgument(
        `consistency is ${JSON.stringify(consistency)}: use "linearizable", "serializable", "session" or { maxStalenessMs }`,
      );
  }
}

/** Returns true if neither branch of the transaction writes. */
export function isRead({ success, failure }: TxnRequest): boolean {
  const reads = (op: RequestOp): boolean => op.type === "range" || (op.type === "txn" && isRead(op.request));
  return success.every(reads) && failure.every(reads);
}

/** Returns true if the transaction has no operations in either branch. */
export function isCompareOnly({ success, failure }: TxnRequest): boolean {
  return success.length + failure.length === 0;
}

/**
 * Returns the transaction with a cheap count-only read as its success branch. etcd derives a transaction's consistency
 * from its operations, so it serves one without operations from local state, even on a partitioned member.
 */
export function withCountOnlyRead({ compare, failure }: TxnRequest): TxnRequest {
  // Count the first compared key, because permission to compare a key implies permission to count it.
  const request = rangeRequest(compare[0]?.key ?? "\0", { countOnly: true });
  return { compare, success: [{ type: "range", request }], failure };
}

/**
 * Returns true if a member can serve the transaction from local state: it has operations, and all of them are ranges.
 */
export function canBeSerializable({ success, failure }: TxnRequest): boolean {
  const operations = [...success, ...failure];
  return operations.length > 0 && operations.every(({ type }) => type === "range");
}

/**
 * Returns a copy of the transaction with `serializable` set to the given value on every range, including nested ones.
 */
export function withSerializable(request: TxnRequest, serializable: boolean): TxnRequest {
  const set = (op: RequestOp): RequestOp => {
    if (op.type === "range") return { type: "range", request: { ...op.request, serializable } };
    return op.type === "txn" ? { type: "txn", request: withSerializable(op.request, serializable) } : op;
  };
  return { compare: request.compare, success: request.success.map(set), failure: request.failure.map(set) };
}
