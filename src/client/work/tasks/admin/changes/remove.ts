/** Deletes the keys of a task. */

import type { Spec } from "../../../../../shared/arguments/check.ts";
import * as is from "../../../../../shared/arguments/rules.ts";
import type { CallOptions } from "../../../../connection/store.ts";
import type { OperationContext } from "../../../../context/operation-context.ts";
import type { Change } from "../../format/events.ts";
import type { StoredTask } from "../../format/stage.ts";
import type { TaskReference } from "../../format/task/record.ts";
import { removeErrorTexts } from "../../legacy/error-texts.ts";
import { readRecords } from "../../store/dependencies.ts";
import { changeOf, changeTasks, type TaskChange } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { wakeDelivery } from "../messages/pending-deliveries.ts";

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
  if (changed > 0) await wakeDelivery(typeContext, id, ctx);
  return changed > 0;
}

/** Returns the change that deletes a task, or null if a worker holds it. */
export async function removal(
  typeContext: TaskTypeContext,
  task: StoredTask,
  ctx: OperationContext,
  isUncounted = false,
): Promise<Change | null> {
  const parent = task.record.state === "open" ? task.record.parent : undefined;
  // A full store refuses even a put whose condition fails, and a purge is how space is freed.
  const isAwaited = parent !== undefined && !(await hasEnded(typeContext, parent, ctx));
  return changeOf(typeContext, task, { type: "remove", parent: isAwaited ? parent : undefined, isUncounted });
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
