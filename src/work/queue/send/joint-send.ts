/** Joins the writes of several new messages into one that is applied as a whole. */

import type { BatchedWrite } from "../../../client/session/txn-batcher.ts";
import { footprintOf } from "../../../client/session/write-footprint.ts";
import type { ByteString, RequestOp } from "../../../shared/wire/kv.ts";
import type { ExtraOps } from "../store/new-message.ts";

/** The messages are in nested transactions, of which only the largest counts toward `MAX_OPS_PER_WRITE`. */
const MAX_PARTS = 12;
const OPS_PER_PART = 32;
/** A transaction also needs an operation for each of these. */
const MAX_WAKE_KEYS = 48;
const MAX_BYTES = 700_000;

/** Returns the conditions and further operations of a write that has `count` messages. */
export type JointOps = (count: number) => Pick<ExtraOps, "compare" | "success"> & Pick<BatchedWrite, "wakeKeys">;

export class JointSend {
  /** The number of messages. */
  count = 0;
  readonly #parts: RequestOp[][] = [];
  readonly #wakeKeys = new Set<ByteString>();
  #bytes = 0;

  /** Returns false if the message does not fit. The first always does. */
  add({ request, wakeKeys = [] }: BatchedWrite): boolean {
    const { bytes } = footprintOf(request);
    const last = this.#parts.at(-1);
    const fitsLast = last !== undefined && last.length + request.success.length <= OPS_PER_PART;
    const isFull =
      (!fitsLast && this.#parts.length === MAX_PARTS) ||
      this.#bytes + bytes > MAX_BYTES ||
      this.#wakeKeys.size + wakeKeys.length > MAX_WAKE_KEYS;
    if (isFull && this.count > 0) return false;
    if (fitsLast) last.push(...request.success);
    else this.#parts.push([...request.success]);
    for (const key of wakeKeys) this.#wakeKeys.add(key);
    this.#bytes += bytes;
    this.count += 1;
    return true;
  }

  get operations(): RequestOp[] {
    return this.#parts.map((success) => ({ type: "txn", request: { compare: [], success, failure: [] } }));
  }

  get wakeKeys(): ByteString[] {
    return [...this.#wakeKeys];
  }
}
