/** Makes a suspended task replay. Its waits are stored as steps, so the replay finds them unchanged. */
import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { taskUnknown } from "../../format/errors.ts";
import { changeOf, changeTasks, type TaskChange } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

export async function wakeTask(typeContext: TaskTypeContext, id: string, ctx: OperationContext): Promise<boolean> {
  const resume: TaskChange = (task) =>
    task.stage === "suspended" && task.cancellation === undefined
      ? changeOf(typeContext, task, { type: "resume" })
      : null;
  const { changed, missing } = await changeTasks(typeContext, [id], resume, ctx, { withValues: true });
  if (missing > 0) throw taskUnknown(id);
  return changed > 0;
}
