/** Decides which of a client's writes are routed (`sql/routines/routing.sql`). The others are broadcast. Does no I/O. */
import type { RequestOp, TxnRequest } from "../../../shared/wire/kv.ts";
import { KEY_PATTERNS } from "../../../work/storage/key-patterns.ts";
import { MAX_PREFIX_BYTES } from "../sql/protocol.ts";

/** A larger write serves many tasks with one broadcast. */
const MAX_WRITES = 32;
const MAX_BYTES = 64_000;
/** A client with larger batches also broadcasts its next writes. In a mix of both kinds, its peers would get more notifications. */
const BULK = { operations: 64, broadcasts: 16 } as const;

export class WritePolicy {
  #broadcastsLeft = 0;

  /** Records a write of this many operations, and returns whether it may be routed. */
  admits(operations: number): boolean {
    this.#broadcastsLeft = operations > BULK.operations ? BULK.broadcasts : Math.max(0, this.#broadcastsLeft - 1);
    return this.#broadcastsLeft === 0;
  }
}

/** Whether the request is small, and writes only task keys in every branch. */
export function isRoutable(request: TxnRequest): boolean {
  let [writes, bytes] = [0, 0];
  const fits = (op: RequestOp): boolean => {
    if (op.type === "txn") return op.request.success.every(fits) && op.request.failure.every(fits);
    if (op.type === "range" || op.type === "empty") return true;
    const { key } = op.request;
    const end = key.indexOf("//") + 3;
    if (op.type === "put") bytes += op.request.value.length;
    else if (op.request.rangeEnd !== "" && !op.request.rangeEnd.startsWith(key.slice(0, end))) return false;
    if (++writes > MAX_WRITES || bytes > MAX_BYTES) return false;
    return key.startsWith(KEY_PATTERNS.routed) && end > 2 && end <= Math.min(key.length, MAX_PREFIX_BYTES);
  };
  return fits({ type: "txn", request });
}
