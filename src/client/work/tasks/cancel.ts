/**
 * Cancels tasks. A task that no worker holds finishes at once. For any other, a request is written, which the worker
 * applies. The request holds the task's message ID, so that a worker whose watch lags does not apply it to a later task
 * with the same task ID.
 */
import type { ByteString, RequestOp } from "../../../shared/wire/kv.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import { putOp } from "../../kv/requests.ts";
import { taskUnknown } from "./errors.ts";
import { finishWrites, readOpenHistory } from "./history.ts";
import { clearOps } from "./remove.ts";
import { changeTasks, type StoredTask } from "./stored-task.ts";
import type { TaskTypeContext } from "./type-context.ts";

/**
 * Returns false if the task has already finished.
 * @throws QuorateError `TASK_UNKNOWN`
 */
export async function cancelTask(typeContext: TaskTypeContext, id: string, ctx: OperationContext): Promise<boolean> {
  const { changed, missing } = await cancelTasks(typeContext, [id], () => true, ctx);
  if (missing > 0) throw taskUnknown(id);
  return changed > 0;
}

/** Cancels those of the unfinished tasks that `isSelected` accepts. */
export function cancelTasks(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  isSelected: (task: StoredTask) => boolean,
  ctx: OperationContext,
): ReturnType<typeof changeTasks> {
  return changeTasks(typeContext, ids, (task) => (isSelected(task) ? cancelOps(typeContext, task, ctx) : null), ctx, {
    onLeaseLost: () => typeContext.resultLeases.retire(),
  });
}

/** Whether the value of a cancellation request refers to this message. Clients of earlier releases leave it empty. */
export function cancels(request: ByteString | undefined, messageId: ByteString): boolean {
  return request === messageId || request === "";
}

async function cancelOps(
  typeContext: TaskTypeContext,
  task: StoredTask,
  ctx: OperationContext,
): Promise<readonly RequestOp[] | null> {
  const { store, keys, resultLeases } = typeContext;
  const { id, record } = task;
  if (record.state !== "open") return null;
  const { token } = record;
  if (task.state === "running") return [putOp(keys.cancellation(id), token)];
  const lease = await resultLeases.lease(ctx);
  const open = await readOpenHistory(typeContext, id, record, ctx, { skipLargeInput: true });
  const history = { ...open, finishedAt: store.clock.wallClock() };
  const { commit } = finishWrites(keys, { id, token }, { state: "cancelled" }, history, lease);
  return [...clearOps(typeContext, task), ...commit];
}
