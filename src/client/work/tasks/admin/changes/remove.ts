/** Deletes the keys of a task. */

import type { Spec } from "../../../../../shared/arguments/check.ts";
import * as is from "../../../../../shared/arguments/rules.ts";
import type { RequestOp } from "../../../../../shared/wire/kv.ts";
import type { CallOptions } from "../../../../connection/store.ts";
import { hasCode, type OperationContext } from "../../../../context/operation-context.ts";
import { comparison, deleteOp, putOp, rangeRequest } from "../../../../kv/requests.ts";
import type { Change } from "../../format/events.ts";
import type { StoredTask } from "../../format/stage.ts";
import { decodeActivity, hasErrorText } from "../../format/task/activity.ts";
import { encodeJson, type TaskReference } from "../../format/task/record.ts";
import { readRecords } from "../../store/dependencies.ts";
import { changeOf, changeTasks, type TaskChange } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** Options of `TaskHandle.remove`. */
export interface TaskRemoveOptions extends CallOptions {
  /** Removes the task only if it is in this state, checked atomically; default: any of the three. */
  readonly state?: "done" | "failed" | "cancelled";
}

export const REMOVE: Spec<TaskRemoveOptions> = { ...is.CALL, state: is.oneOf("done", "failed", "cancelled") };

/** Deletes a finished task. Returns false if there is none with this ID in `state`. */
export async function removeTask(
  typeContext: TaskTypeContext,
  id: string,
  state: TaskRemoveOptions["state"],
  ctx: OperationContext,
): Promise<boolean> {
  const change: TaskChange = (task) =>
    task.record.state === "open" || task.state !== (state ?? task.state) ? null : removal(typeContext, task, ctx);
  const [{ changed }] = await Promise.all([
    changeTasks(typeContext, [id], change, ctx),
    removeErrorTexts(typeContext, ctx),
  ]);
  return changed > 0;
}

/** Removes the copies of steps' errors that release 0.10 has stored in the type's activity. Call it with each removal. */
export async function removeErrorTexts({ store, keys }: TaskTypeContext, ctx: OperationContext): Promise<void> {
  for (;;) {
    const [kv] = (await ctx.race(store.range(rangeRequest(keys.activity), ctx.callOptions()))).kvs;
    if (kv === undefined || !hasErrorText(kv)) return;
    const compare = [comparison(kv.key, { modRevision: kv.modRevision })];
    const write = async (op: RequestOp): Promise<boolean> =>
      (await ctx.race(store.txn({ compare, success: [op], failure: [] }, ctx.callOptions()))).succeeded;
    const isWritten = await write(putOp(kv.key, encodeJson(decodeActivity(kv)), kv.lease)).catch((error: unknown) => {
      // A full store accepts only deletions.
      if (hasCode(error, "NO_SPACE")) return write(deleteOp(kv.key));
      if (hasCode(error, "OUTCOME_UNKNOWN", "LEASE_NOT_FOUND")) return false;
      throw error;
    });
    if (isWritten) return;
  }
}

/** Returns the change that deletes a task, or null if a worker holds it. */
export async function removal(
  typeContext: TaskTypeContext,
  task: StoredTask,
  ctx: OperationContext,
): Promise<Change | null> {
  const parent = task.record.state === "open" ? task.record.parent : undefined;
  // A full store refuses even a put whose condition fails, and a purge is how space is freed.
  const isAwaited = parent !== undefined && !(await hasEnded(typeContext, parent, ctx));
  return changeOf(typeContext, task, { type: "remove", parent: isAwaited ? parent : undefined });
}

/** Whether a task can never run again. */
export async function hasEnded(
  { store }: TaskTypeContext,
  task: TaskReference,
  ctx: OperationContext,
): Promise<boolean> {
  const [record = null] = await readRecords(store, [task], ctx);
  return record?.state !== "open" && record?.state !== "failed";
}
