/**
 * Orders one client's administrative writes, such as a pause and its resumption. One with an unknown outcome is applied
 * before the client's next such call, or never.
 *
 * Each compares the generation of the session that the client's exactly-once writers share. Unlike their writes, it puts
 * no marker, so it can be a pure deletion. The generation key is instead created before the first such write, whose
 * comparison then also fails once the session has ended.
 *
 * Not guaranteed: any order in a full store, or for a role that may not write `session/`. The write is then sent as it
 * is, because a deletion or a resumption may be what frees the space.
 */

import type { Compare, RequestOp, TxnRequest, TxnResult } from "../../shared/wire/kv.ts";
import { isResponseLost } from "../connection/no-space.ts";
import type { CallOptions, Reply, Store } from "../connection/store.ts";
import { hasCode, OperationContext } from "../context/operation-context.ts";
import { getOp, rangeAt } from "../kv/requests.ts";
import type { Generation } from "./generation.ts";
import type { SessionSource } from "./session.ts";

const sources = new WeakMap<Store, SessionSource>();
/** The stores that have left the outcome of such a write unknown. */
const doubted = new WeakSet<Store>();

/** Chooses the sessions that order the writes to their store. They should outlast an outage. */
export function orderWritesThrough(writers: SessionSource): void {
  sources.set(writers.store, writers);
}

/**
 * Stops the client's earlier writes that are in doubt. `writeInOrder` does that too, but a call that reads first, and
 * may then find nothing to change, must do it before the read.
 */
export async function settleWrites(store: Store, ctx: OperationContext): Promise<void> {
  if (doubted.has(store)) await settledGeneration(store, ctx);
}

/** Returns the generation to compare, or null if the writes cannot be ordered. */
async function settledGeneration(store: Store, ctx: OperationContext): Promise<Generation | null> {
  const source = sources.get(store);
  if (source === undefined) return null;
  try {
    for (;;) {
      ctx.throwIfDone();
      const { generation } = (await source.current(ctx.callOptions())).writes;
      // A write must not compare the absent key.
      generation.doubt(0);
      if (await generation.settle(ctx, true)) return generation;
    }
  } catch (error) {
    if (hasCode(error, "NO_SPACE", "PERMISSION_DENIED")) return null;
    throw error;
  }
}

/** Like `Store.txn`, for a request without a `failure` branch. Nest a transaction that needs one. */
export async function writeInOrder(
  store: Store,
  request: { readonly compare?: readonly Compare[]; readonly success: readonly RequestOp[] },
  call: CallOptions | OperationContext,
): Promise<Reply<TxnResult>> {
  if (!(call instanceof OperationContext)) {
    using ctx = new OperationContext(store.clock, call);
    return await writeInOrder(store, request, ctx);
  }
  const { compare = [], success } = request;
  for (;;) {
    const generation = await settledGeneration(store, call);
    if (generation === null) return await send(store, { compare, success, failure: [] }, call);
    const { revision, isCurrent, key } = generation;
    const ordered = { compare: [...compare, isCurrent], success, failure: [getOp(key)] };
    const reply = await send(store, ordered, call).catch((error: unknown) => {
      if (!isResponseLost(error)) throw error;
      generation.doubt(revision);
      doubted.add(store);
      throw error;
    });
    if (reply.succeeded) return reply;
    const found = rangeAt(reply.responses, 0).kvs[0]?.modRevision ?? 0;
    if (found === revision) return { ...reply, responses: [] };
    generation.observe(found);
    // If the key is gone, the next advance restores it, or finds that the session has ended.
    generation.doubt(revision);
  }
}

/** The write is not raced against the context, so that the store can tell whether it was sent. */
async function send(store: Store, request: TxnRequest, ctx: OperationContext): Promise<Reply<TxnResult>> {
  try {
    return await store.txn(request, ctx.callOptions());
  } catch (error) {
    if (hasCode(error, "ABORTED")) ctx.throwIfDone();
    throw error;
  }
}
