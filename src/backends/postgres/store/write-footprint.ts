/** Decides which writes can share a statement (`sql/routines/shared-write.sql`). Does no I/O. */
import type { ByteString, RequestOp, TxnRequest } from "../../../shared/wire/kv.ts";
import { KEY_PATTERNS } from "../../../work/storage/key-patterns.ts";
import { endOf } from "./wire.ts";

/** Of one write's comparisons and operations together. A larger write gains little from sharing. */
const MAX_OPERATIONS = 16;
const MAX_BYTES = 4 * 1024;

/** The keys of all of a write's branches. */
export interface Footprint {
  /** The ranges that it compares, and the keys that it deletes. The server examines these before any write. */
  readonly examined: readonly { readonly start: ByteString; readonly end: ByteString }[];
  readonly written: readonly ByteString[];
  /** The size of its keys and values. */
  readonly bytes: number;
}

/** Returns null if the write needs a statement of its own. Writes of task keys do, because they are merged earlier, and routed. */
export function footprintOf(request: TxnRequest): Footprint | null {
  const examined: Footprint["examined"][number][] = [];
  const written: ByteString[] = [];
  let [operations, bytes] = [0, 0];
  const fits = (size: number): boolean => ++operations <= MAX_OPERATIONS && (bytes += size) <= MAX_BYTES;
  const addTxn = ({ compare, success, failure }: TxnRequest): boolean => {
    for (const comparison of compare) {
      if (!fits(comparison.key.length + comparison.rangeEnd.length + comparison.value.length)) return false;
      examined.push({ start: comparison.key, end: endOf(comparison) });
    }
    return success.every(addOp) && failure.every(addOp);
  };
  const addOp = (op: RequestOp): boolean => {
    if (op.type === "empty") return false;
    if (op.type === "txn") return fits(0) && addTxn(op.request);
    const { key } = op.request;
    if (op.type === "range") return op.request.revision <= 0 && fits(key.length + op.request.rangeEnd.length);
    if (key.startsWith(KEY_PATTERNS.routed)) return false;
    written.push(key);
    if (op.type === "put") return fits(key.length + op.request.value.length);
    examined.push({ start: key, end: endOf(op.request) });
    return op.request.rangeEnd === "" && fits(key.length);
  };
  return addTxn(request) ? { examined, written, bytes } : null;
}

/** If so, the write must wait for a later statement. */
export function dependsOn({ examined }: Footprint, earlier: Footprint): boolean {
  return earlier.written.some((key) => examined.some(({ start, end }) => start <= key && key < end));
}
