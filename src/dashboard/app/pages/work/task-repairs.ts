/** What a failed task accepts, and what its removal would skip. */

import type { TaskState } from "../../../../index.ts";
import type { Repair, Repairable } from "../../../../work/operations.ts";

type Task = Repairable & { readonly state: TaskState };

/** True also if its steps were not read. */
export function accepts({ state, repairs }: Task, repair: Repair): boolean {
  return state === "failed" && (repairs?.accepted.includes(repair) ?? true);
}

/** Whether the task accepts a way to run again, and no other task prevents that. */
export function canRun(task: Task, repair: "retry" | "keepSteps" | "retryFrom"): boolean {
  return accepts(task, repair) && task.obstacle === undefined;
}

/** For tasks whose steps were not read. */
export const MAY_SKIP_CLEANUPS = "No cleanup steps run. If a task has any, cancel it instead.";

/** The end of the question before a removal, or "". */
export function skippedCleanups(tasks: readonly Task[]): string {
  const failed = tasks.filter(({ state }) => state === "failed");
  const count = failed.filter(({ repairs }) => repairs?.hasCleanups).length;
  if (count === 0) return failed.some(({ repairs }) => repairs === undefined) ? ` ${MAY_SKIP_CLEANUPS}` : "";
  const whose = tasks.length === 1 ? "Its cleanup steps" : `The cleanup steps of ${count} of them`;
  return ` ${whose} will be skipped. To run those, cancel instead, or retry if a cleanup has failed.`;
}

/** The end of the question before a failed task runs again, or "". */
export function abandonment({ abandoned }: { readonly abandoned?: string | undefined }): string {
  return abandoned === undefined ? "" : `\n\nThis work may have been replaced or undone, because ${abandoned}.`;
}
