/** The transaction that ends a task's wait for its dependencies. */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import type { RequestOp } from "../../../../shared/wire/kv.ts";
import { commitShared } from "../../../storage/shared-commits.ts";
import { taskAt } from "../../format/stage.ts";
import { delaySendersOp } from "../../format/steps/step-archive.ts";
import { decodeBlocked } from "../../format/task/format.ts";
import type { StoredText } from "../../format/task/stored-text.ts";
import { requestOf } from "../../format/transitions.ts";
import { changeOf, commit } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { finishUnclaimed } from "./finish-unclaimed.ts";

interface Unblocking {
  readonly id: string;
  readonly revision: number;
  readonly failure: StoredText | null;
  /** Further operations of a release. */
  readonly copies?: readonly RequestOp[];
}

/**
 * Releases the task, or fails it if `failure` is not null. Returns false, without any effect, if the key that lists its
 * dependencies has changed since `revision`.
 */
export async function unblock(
  typeContext: TaskTypeContext,
  { id, revision, failure, copies = [] }: Unblocking,
  ctx: OperationContext,
): Promise<boolean> {
  const { store, keys } = typeContext;
  const found = await readKeys(store, [keys.blocked(id), keys.blockedMessage(id)], ctx);
  const [blocked, message] = [found.get(keys.blocked(id)), found.get(keys.blockedMessage(id))];
  if (blocked?.modRevision !== revision || message === undefined) return false;
  const task = taskAt(id, "dependencies", decodeBlocked(blocked.key, blocked.value), { blocked, message });
  const change =
    failure === null
      ? changeOf(typeContext, task, { type: "unblock" })
      : await finishUnclaimed(typeContext, task, { state: "failed", reason: failure, attempts: 0 }, ctx);
  if (change === null) return false;
  ctx.throwIfDone();
  if (failure === null) {
    const request = { compare: change.compare, success: [...change.success, ...copies], failure: [] };
    return await ctx.race(commitShared(store, { request, wakeKeys: change.wakeKeys }, ctx));
  }
  // This write is not bound to `ctx`, so that a failure is reported even if the worker drains before the response.
  if ((await store.txn(requestOf(change))).succeeded) return true;
  // If this succeeds, it was a message that has interfered.
  const delay = { compare: task.unchanged, success: [delaySendersOp(keys, id)], wakeKeys: [] };
  return (await commit(typeContext, [delay], ctx)) && (await unblock(typeContext, { id, revision, failure }, ctx));
}
