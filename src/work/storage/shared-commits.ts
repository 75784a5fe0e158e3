/**
 * Lets the conditional writes that a client makes in one event-loop iteration share a commit. Each keeps its own conditions
 * and its own result. Unlike `TxnBatcher`, this needs no session, so the caller must resolve an unknown outcome itself.
 *
 * The store tests all conditions of a transaction before its first write. So a write does not join a batch that changes a
 * key which it compares, and a batch has the effect of its writes in their order.
 */

import type { Store } from "../../client/connection/store.ts";
import { asTransfer } from "../../client/context/admission.ts";
import { BatchCaller, CALLER, type WriteOptions } from "../../client/context/caller.ts";
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { TxnCapacity, wakeOps } from "../../client/session/combine-writes.ts";
import { containsAnyKey, footprintOf } from "../../client/session/write-footprint.ts";
import type { ByteString, DeleteRangeRequest, RequestOp, TxnRequest } from "../../shared/wire/kv.ts";
import type { ConditionalWrite } from "./bulk.ts";

/** A larger transaction would save little, and would delay its small writes on a slow link. */
const MAX_BATCH_BYTES = 64 << 10;

export interface SharedResult {
  /** Whether the write's conditions held. */
  readonly succeeded: boolean;
  readonly revision: number;
}

interface Part {
  readonly write: ConditionalWrite;
  readonly caller: OperationContext;
}

interface Batch {
  readonly parts: Part[];
  readonly capacity: TxnCapacity;
  bytes: number;
  readonly writtenKeys: ByteString[];
  readonly deletedRanges: DeleteRangeRequest[];
  readonly results: Promise<readonly SharedResult[] | null>;
}

const openBatches = new WeakMap<Store, Batch>();

/**
 * Returns whether the write's conditions held. The write is not sent after `ctx` has ended, but a shared request that is in
 * flight continues, so race the result against `ctx`.
 */
export async function commitShared(store: Store, write: ConditionalWrite, ctx: OperationContext): Promise<boolean> {
  return (await sendShared(store, write, ctx)).succeeded;
}

/** Like `commitShared`, but also returns the revision. */
export async function sendShared(store: Store, write: ConditionalWrite, ctx: OperationContext): Promise<SharedResult> {
  const { parts, results } = batchFor(store, write);
  const at = parts.push({ write, caller: ctx }) - 1;
  return (await results)?.[at] ?? (await sendAlone(store, write, ctx));
}

export async function sendAlone(store: Store, write: ConditionalWrite, ctx: OperationContext): Promise<SharedResult> {
  ctx.throwIfDone();
  const success = [...write.request.success, ...wakeOps([write])];
  const { succeeded, header } = await store.txn({ ...write.request, success }, ctx.callOptions());
  return { succeeded, revision: header.revision };
}

function batchFor(store: Store, write: ConditionalWrite): Batch {
  const footprint = footprintOf(write.request);
  let batch = openBatches.get(store);
  if (
    batch === undefined ||
    batch.bytes + footprint.bytes > MAX_BATCH_BYTES ||
    comparesChanged(write.request, batch) ||
    !batch.capacity.add(footprint, write, batch.parts.length + 1)
  ) {
    const parts: Part[] = [];
    const results = commitTogether(store, parts);
    batch = { parts, capacity: new TxnCapacity(), bytes: 0, writtenKeys: [], deletedRanges: [], results };
    batch.capacity.add(footprint, write, 1);
    openBatches.set(store, batch);
  }
  batch.bytes += footprint.bytes;
  batch.writtenKeys.push(...footprint.keys);
  batch.deletedRanges.push(...footprint.ranges);
  return batch;
}

function comparesChanged({ compare, success, failure }: TxnRequest, batch: Batch): boolean {
  const { writtenKeys, deletedRanges } = batch;
  const isChanged = ({ key, rangeEnd }: Pick<DeleteRangeRequest, "key" | "rangeEnd">): boolean =>
    rangeEnd === ""
      ? writtenKeys.includes(key) || containsAnyKey(deletedRanges, [key])
      : writtenKeys.some((written) => written >= key && written < rangeEnd) ||
        deletedRanges.some((deleted) => deleted.key < rangeEnd && key < deleted.rangeEnd);
  return (
    compare.some(isChanged) ||
    [...success, ...failure].some((op) => op.type === "txn" && comparesChanged(op.request, batch))
  );
}

/** Returns null if nothing was written. Each write is then sent alone, with its own deadline, and gets its own error. */
async function commitTogether(store: Store, parts: readonly Part[]): Promise<readonly SharedResult[] | null> {
  await new Promise<void>((resolve) => store.clock.soon(resolve));
  if (openBatches.get(store)?.parts === parts) openBatches.delete(store);
  const caller = new BatchCaller(parts);
  if (parts.length === 1 || caller.hasGivenUp) return null;
  const writes = parts.map(({ write }) => write);
  const success = [...writes.map(({ request }): RequestOp => ({ type: "txn", request })), ...wakeOps(writes)];
  const options: WriteOptions = { [CALLER]: caller };
  try {
    const { responses, header } = await store.txn({ compare: [], success, failure: [] }, asTransfer(options));
    return responses.map((response) => ({
      succeeded: response.type === "txn" && response.result.succeeded,
      revision: header.revision,
    }));
  } catch (error) {
    if (hasCode(error, "OUTCOME_UNKNOWN")) throw error;
    return null;
  }
}
