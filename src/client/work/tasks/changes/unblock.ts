/** The transaction that ends a task's wait for its dependencies. */
import type { Compare, RequestOp } from "../../../../shared/wire/kv.ts";
import type { OperationContext } from "../../../context/operation-context.ts";
import { comparison, deleteOp, getOp, prefixEnd, putOp, rangeAt } from "../../../kv/requests.ts";
import { decodeStored } from "../../queue/envelope.ts";
import { releaseOps } from "../state/location.ts";
import { encodeJson } from "../state/record.ts";
import { archiveUnclaimed, delaySendersOp } from "../store/archive.ts";
import { decodeBlocked } from "../store/dependencies.ts";
import { finishWrites, readOpenHistory } from "../store/history.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

/**
 * Releases the task, or fails it if `failure` is not null. Returns false, without any effect, if the key that lists its
 * dependencies has changed since `revision`.
 */
export async function unblock(
  typeContext: TaskTypeContext,
  { id, revision, failure }: { readonly id: string; readonly revision: number; readonly failure: string | null },
  ctx: OperationContext,
): Promise<boolean> {
  const { store, keys, resultLeases, layout } = typeContext;
  const [blockedKey, messageKey] = [keys.blocked(id), keys.blockedMessage(id)];
  const reads = [getOp(blockedKey), getOp(messageKey)];
  const { responses } = await ctx.race(store.txn({ compare: [], success: reads, failure: [] }, ctx.callOptions()));
  const [[kv], [message]] = [rangeAt(responses, 0).kvs, rangeAt(responses, 1).kvs];
  if (kv?.modRevision !== revision || message === undefined) return false;
  const blocked = decodeBlocked(kv.key, kv.value);
  const compare = [kv, message].map(({ key, modRevision }) => comparison(key, { modRevision }));
  const ops: RequestOp[] = [deleteOp(blockedKey), deleteOp(messageKey)];
  let mailbox: readonly Compare[] = [];
  if (failure === null) {
    ops.push(putOp(keys.after(id), encodeJson(blocked.after)), ...releaseOps(typeContext, blocked, message.value));
  } else {
    const record = { state: "failed", reason: failure, attempts: 0 } as const;
    const chunks = layout.chunks(blocked.token);
    const { c: count = 0 } = decodeStored(messageKey, message.value).envelope;
    if (count > 0) ops.push(deleteOp(chunks, prefixEnd(chunks)));
    const open = await readOpenHistory(typeContext, id, blocked, ctx);
    const lease = await resultLeases.lease(ctx);
    const archive = await archiveUnclaimed(typeContext, id, true, lease, ctx);
    const { stepBytes } = archive;
    const history = { ...open, blocked: true, finishedAt: store.clock.wallClock(), stepBytes } as const;
    const writes = finishWrites(keys, { id, token: blocked.token }, record, history, lease);
    for (const chunk of [...writes.chunks, ...archive.chunks]) {
      await ctx.race(store.txn({ compare, success: [chunk], failure: [] }, ctx.callOptions()));
    }
    ops.push(deleteOp(keys.cancellation(id)), ...writes.commit, ...archive.commit);
    mailbox = archive.unchanged;
  }
  ctx.throwIfDone();
  // This write is not bound to `ctx`, so that a failure is reported even if the worker drains before the response.
  const { succeeded } = await store.txn({ compare: [...compare, ...mailbox], success: ops, failure: [] });
  if (succeeded || mailbox.length === 0) return succeeded;
  // If this succeeds, it was a message that has interfered.
  const delay = { compare, success: [delaySendersOp(keys, id)], failure: [] };
  const isUnchanged = (await ctx.race(store.txn(delay, ctx.callOptions()))).succeeded;
  return isUnchanged && (await unblock(typeContext, { id, revision, failure }, ctx));
}
