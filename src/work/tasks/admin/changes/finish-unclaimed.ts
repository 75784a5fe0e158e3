/** Prepares the end of a task that no handler runs: a cancellation, the failure of a dependency, or an unreadable message. */
import type { OperationContext } from "../../../../client/context/operation-context.ts";
import type { Change } from "../../format/events.ts";
import type { Task } from "../../format/stage.ts";
import type { StepData } from "../../format/steps/step-format.ts";
import { memberOf } from "../../format/task/group-format.ts";
import type { FinishedRecord, History } from "../../format/task/record.ts";
import { readSuccessor } from "../../former-holders/read.ts";
import { readOpenHistory } from "../../store/history.ts";
import { archiveUnclaimed } from "../../store/steps/read-steps.ts";
import { changeOf, commit, followerOf } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/**
 * Writes the chunks of the task's outcome, and returns the change that finishes it.
 * @param withSteps called with the task's steps, if it has any, before anything is written
 */
export async function finishUnclaimed(
  typeContext: TaskTypeContext,
  task: Task,
  record: Exclude<FinishedRecord, { readonly state: "done" }>,
  ctx: OperationContext,
  withSteps?: (data: StepData) => Promise<void>,
): Promise<Change | null> {
  const { id, record: open, unchanged } = task;
  if (open?.state !== "open") return null;
  const isFailed = record.state === "failed";
  const lease = await typeContext.resultLeases.leaseUnclaimed(record.state, ctx);
  // The followers that have led to a child or a member are stored with its input.
  const mayLoop =
    (open.parent ?? memberOf(id)) !== undefined && followerOf(typeContext, { id }, "cancelled") !== undefined;
  const read = await readOpenHistory(typeContext, id, open, ctx, { skipLargeInput: !isFailed && !mayLoop });
  // A failed task keeps its messages for a retry, even if it has no steps.
  const archive =
    isFailed || open.hasSteps || task.hasMailbox === true
      ? await archiveUnclaimed(typeContext, id, isFailed, lease, ctx)
      : null;
  if (archive !== null) await withSteps?.(archive.data);
  const { parent } = open;
  const history: History = {
    ...read,
    // A replacement writes its request too, which `unchanged` compares.
    replacedBy: task.cancellation && (await readSuccessor(typeContext, open, ctx))?.replacedBy,
    key: read.key ?? open.key,
    ...(isFailed && task.position !== "held" ? { blocked: true, dueMs: open.dueMs } : { parent }),
  };
  const type = task.position === "held" || (isFailed && read.input === undefined) ? "unreadable" : "finish";
  const change = changeOf(typeContext, task, { type, record, history, lease, archive, parent });
  for (const chunk of change?.chunks ?? []) {
    await commit(typeContext, [{ compare: unchanged, success: [chunk], wakeKeys: [] }], ctx);
  }
  return change;
}
