/** Deletes the keys of a task. */
import type { Spec } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import type { RequestOp } from "../../../../shared/wire/kv.ts";
import type { CallOptions } from "../../../connection/store.ts";
import type { OperationContext } from "../../../context/operation-context.ts";
import { deleteOp, deletePrefixOp } from "../../../kv/requests.ts";
import { childOutcome, reportWrites } from "../state/child-outcome.ts";
import { discardOps } from "../store/archive.ts";
import { readRecords, type TaskReference } from "../store/dependencies.ts";
import { decodeHistory } from "../store/history.ts";
import { changeTasks, type StoredTask, type TaskChange } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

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
    task.record.state === "open" || task.state !== (state ?? task.state) ? null : removeOps(typeContext, task, ctx);
  return (await changeTasks(typeContext, [id], change, ctx)).changed > 0;
}

/** Returns the deletions of all keys of a task that no worker holds. */
export async function removeOps(
  typeContext: TaskTypeContext,
  task: StoredTask,
  ctx: OperationContext,
): Promise<readonly RequestOp[]> {
  const { store, keys } = typeContext;
  const { id, record } = task;
  const ops = [deleteOp(keys.record(id)), ...clearOps(typeContext, task), ...discardOps(keys, id)];
  if (record.state === "open") {
    const { parent } = record;
    // A full store refuses even a put whose condition fails, and a purge is how space is freed.
    if (parent === undefined || (await hasEnded(typeContext, parent, ctx))) return ops;
    return [...ops, ...reportWrites(parent, id, () => childOutcome(id, null, store.clock.wallClock())).commit];
  }
  const { chunks } = decodeHistory(task.history);
  return [
    ...ops,
    deleteOp(keys.result(id)),
    ...(record.state === "done" && record.apart === true ? [deletePrefixOp(`${keys.result(id)}/`)] : []),
    deletePrefixOp(keys.archive(id)),
    deleteOp(keys.history(record.state, id)),
    ...(chunks === undefined ? [] : [deletePrefixOp(keys.inputChunks(chunks.token))]),
  ];
}

/** Whether a task can never run again. */
async function hasEnded({ store }: TaskTypeContext, task: TaskReference, ctx: OperationContext): Promise<boolean> {
  const [record = null] = await readRecords(store, [task], ctx);
  return record?.state !== "open" && record?.state !== "failed";
}

/**
 * Returns the deletions of the keys that a task has only while it is unfinished. A finished task can still have some,
 * such as the queue timeout of a task whose dependency failed.
 */
export function clearOps({ keys, layout }: TaskTypeContext, task: StoredTask): readonly RequestOp[] {
  const { id, record, message, blocked, slot, cancellation } = task;
  const found = [message, blocked, slot, cancellation].flatMap((kv) => (kv === undefined ? [] : [kv.key]));
  const single = [...found, keys.queueTimeout(id), keys.checkpoint(id), keys.progress(id), keys.after(id)];
  const ops = single.map((key) => deleteOp(key));
  if (record.state !== "open") return ops;
  const chunks = [layout.chunks(record.token), keys.checkpointChunks(id)].map((prefix) => deletePrefixOp(prefix));
  return [...ops, deleteOp(layout.attempts(record.token)), ...chunks];
}
