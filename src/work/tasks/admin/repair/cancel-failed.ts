/**
 * Cancels a failed task, so that no retry can resume it. The task is reopened together with a cancellation request, and
 * then ends like any other that is cancelled.
 */

import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import type { QuorateError } from "../../../../errors.ts";
import { type Advice, AS_CODE, refusal } from "../../format/advice.ts";
import type { StoredTask } from "../../format/stage.ts";
import { PATHS, type Step, type StepData, stepsIn } from "../../format/steps/step-format.ts";
import { decodeHistory } from "../../format/task/format.ts";
import { readArchive } from "../../store/steps/read-steps.ts";
import { readTasks } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { type Confirm, cancelTask } from "../changes/cancel.ts";
import { reopenCancelled } from "./reopen.ts";
import { prepareRetry } from "./retry-plan.ts";

/**
 * Returns false if the task is done or cancelled, or its cleanup has failed.
 * @throws QuorateError `TASK_UNKNOWN`; `FAILED_PRECONDITION`, see `cancelFailed`
 */
export async function cancelUnlessDone(
  typeContext: TaskTypeContext,
  id: string,
  ctx: OperationContext,
  keepSteps = false,
  confirm?: Confirm,
): Promise<boolean> {
  for (let triedAt = 0; ;) {
    if (await cancelTask(typeContext, id, ctx, confirm)) return true;
    const [task] = await readTasks(typeContext, [id], false, ctx);
    // A retry has come first.
    if (task?.record.state === "open") continue;
    if (task?.state !== "failed" || task.recordKv.modRevision === triedAt) return false;
    if (await cancelFailed(typeContext, task, ctx, keepSteps)) return true;
    triedAt = task.recordKv.modRevision;
  }
}

/**
 * Returns false if the task has changed, is cancelled already, or lacks the input without which nothing can run it.
 * @throws QuorateError `FAILED_PRECONDITION` if steps have followed its failure, unless `keepSteps` is set
 */
export async function cancelFailed(
  typeContext: TaskTypeContext,
  stored: StoredTask,
  ctx: OperationContext,
  keepSteps = false,
): Promise<boolean> {
  const { id } = stored;
  const history = decodeHistory(stored.history);
  const data = history.isCancelled === true ? null : await readArchive(typeContext, id, history, ctx);
  if (data === null) return false;
  if (!keepSteps && mayHaveCompensated(id, data)) throw cancellationRefused(id, data);
  return await reopenCancelled(typeContext, { id, history, stored }, data, ctx.callOptions(), ctx);
}

/** Whether a cancellation needs `keepSteps`. */
export function mayHaveCompensated(id: string, data: StepData): boolean {
  try {
    const { laterSteps, retried } = prepareRetry(id, new Map(data), undefined, { late: new Map() });
    if (retried.length > 0) return laterSteps !== null;
  } catch (error) {
    if (hasCode(error, "FAILED_PRECONDITION")) return true;
    throw error;
  }
  // A `catch` block may have run its steps and then thrown an error of its own. A retry would only repeat that error.
  const steps = stepsIn(data);
  return (
    data.has(PATHS.cleanups) &&
    steps.every(({ finished }) => finished !== undefined) &&
    followedFailure(steps) !== undefined
  );
}

function followedFailure(steps: readonly Step[]): Step | undefined {
  const lastStart = steps.at(-1)?.started ?? 0;
  return steps.findLast(({ state, finished = lastStart }) => state === "failed" && finished < lastStart);
}

function cancellationRefused(id: string, data: StepData): QuorateError {
  const failed = followedFailure(stepsIn(data));
  const message: Advice = (say) =>
    `the task ${id} was not cancelled: steps followed the failure of ${failed ? JSON.stringify(failed.name) : "a step"}, ` +
    "and may already have undone its work. If its cleanup steps would undo nothing twice, " +
    `use ${say.remedy({ action: "cancelKeepingSteps", id })}. Otherwise undo what is left, ` +
    `and use ${say.remedy({ action: "remove", id })}` +
    (say === AS_CODE ? ". To stop its children first, use cancel({ allDescendants: true })" : "");
  return refusal(message);
}
