/** Says why a bulk action has left a task alone. */

import type { OperationContext } from "../../client/context/operation-context.ts";
import { isUnfinished } from "../tasks/admin/listing/filter.ts";
import { readFailed } from "../tasks/admin/repair/failed-task.ts";
import { isAsShown, type Shown, versionOf } from "../tasks/bulk/as-shown.ts";
import type { Select } from "../tasks/bulk/selection.ts";
import type { StoredTask } from "../tasks/format/stage.ts";
import { readTasks } from "../tasks/store/stored-task.ts";
import type { TaskTypeContext } from "../tasks/store/type-context.ts";

export type BulkOperation = "retry" | "wake" | "cancel" | "remove";

export interface SkippedTask {
  readonly id: string;
  /**
   * `needless`: the action has already happened, as when a parent has retried or cancelled its child.
   * `changed`: the task is no longer as it was shown. `refused`: it is, and another action may apply.
   */
  readonly kind: "needless" | "changed" | "refused";
  readonly reason: string;
}

interface Attempt {
  readonly typeContext: TaskTypeContext;
  readonly operation: BulkOperation;
  readonly select: Select;
  /** The messages of the library's errors, by task ID. */
  readonly refusals: ReadonlyMap<string, string>;
  readonly ctx: OperationContext;
}

type Skip = Omit<SkippedTask, "id">;

const needless = (reason: string): Skip => ({ kind: "needless", reason });
const changed = (reason: string): Skip => ({ kind: "changed", reason });
const refused = (reason: string): Skip => ({ kind: "refused", reason });

export async function explainSkipped(
  attempt: Attempt,
  tasks: readonly (Shown & { readonly id: string })[],
): Promise<SkippedTask[]> {
  if (tasks.length === 0) return [];
  const found = await readTasks(
    attempt.typeContext,
    tasks.map(({ id }) => id),
    false,
    attempt.ctx,
  );
  const byId = new Map(found.map((task) => [task.id, task]));
  return await Promise.all(
    tasks.map(async ({ id, ...shown }) => ({ id, ...(await explain(attempt, shown, byId.get(id))) })),
  );
}

async function explain(attempt: Attempt, shown: Shown, task: StoredTask | undefined): Promise<Skip> {
  const { typeContext, operation, select, refusals, ctx } = attempt;
  if (task === undefined) return changed("it no longer exists");
  const version = versionOf(task);
  if (version.createdAt > shown.asOf) return changed("it was replaced by another task with its ID");
  const isSame = isAsShown(version, shown);
  const isCancelled = await wasCancelled(typeContext, task, ctx);
  if (isCancelled && operation === "cancel" && task.state !== "failed") return needless("it was already cancelled");
  if (!isSame) {
    if (isCancelled && task.state !== "failed") return changed("it has been cancelled since it was shown");
    if (shown.state !== "failed") return changed(`it is now ${task.state}`);
    if (task.state === "failed") return changed("it has failed again since it was shown");
    return (operation === "retry" ? needless : changed)(
      `it has been retried since it was shown, and is now ${task.state}`,
    );
  }
  const refusal = refusals.get(task.id);
  if (refusal !== undefined) return refused(refusal);
  if ((await select(task)) === null) return changed("it no longer matches the filter");
  return await explainState(attempt, task, isCancelled);
}

/** For a task that is as shown, and which the library has passed over without an error. */
async function explainState(
  { typeContext, operation, ctx }: Attempt,
  task: StoredTask,
  isCancelled: boolean,
): Promise<Skip> {
  const { id, state, stage } = task;
  if (operation === "wake" && isCancelled && isUnfinished(state)) return changed("it has been cancelled");
  if (operation === "wake" && stage !== "suspended") return changed("it is not suspended");
  if (operation === "remove" && state === "running") return refused("it is running: cancel it first");
  if (operation === "retry" ? state !== "failed" : operation === "cancel" && state === "done")
    return refused(`it is ${state}`);
  if (operation === "cancel" && isCancelled)
    return refused("it was cancelled, and its cleanup has failed: retry or remove it");
  const failed = await readFailed(typeContext, id, ctx);
  if (typeof failed !== "string" && (failed.history.input ?? failed.history.chunks) === undefined)
    return refused("its input was not retained, so it can only be removed");
  return changed("it changed during the action");
}

/** Includes a task whose cleanup is still to run, or has failed. */
export async function wasCancelled(
  typeContext: TaskTypeContext,
  task: StoredTask,
  ctx: OperationContext,
): Promise<boolean> {
  if (task.state !== "failed") return task.state === "cancelled" || task.cancellation !== undefined;
  const failed = await readFailed(typeContext, task.id, ctx);
  return typeof failed !== "string" && failed.history.isCancelled === true;
}
