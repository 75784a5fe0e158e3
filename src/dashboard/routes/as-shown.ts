/**
 * Limits an action to what the page has shown. A query returns the store's revision as `asOf`, and the action passes it
 * back. What was created or has finished after that revision was not confirmed, so the action leaves it alone.
 */
import { OperationContext } from "../../client/context/operation-context.ts";
import { rangeRequest } from "../../client/kv/requests.ts";
import { isUnfinished, STATES } from "../../client/work/tasks/admin/listing/filter.ts";
import { taskUnknown } from "../../client/work/tasks/format/errors.ts";
import type { StoredTask } from "../../client/work/tasks/format/stage.ts";
import { readTasks } from "../../client/work/tasks/store/stored-task.ts";
import type { TaskReference, TaskState } from "../../index.ts";
import { required, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { Context } from "../route.ts";

export interface AsOf {
  readonly asOf: number;
}

export interface Shown extends AsOf {
  readonly state: TaskState;
}

export type ShownTask = TaskReference & Shown;

export const AS_OF: Spec<AsOf> = { asOf: required(is.revision) };
export const SHOWN: Spec<Shown> = { ...AS_OF, state: required(is.oneOf(...STATES)) };

/** Reads a key of the type, because the user may have no permission for others. */
export async function revisionOfType(type: string, { q, call }: Context): Promise<number> {
  const { keys } = q.tasks.type(type).childType.typeContext;
  return (await q.store.range(rangeRequest(keys.records), call)).header.revision;
}

export function isUnchanged({ recordKv }: StoredTask, { asOf }: AsOf): boolean {
  return recordKv.modRevision <= asOf;
}

/** An unfinished task changes all the time, so it only has to be the same task, and still unfinished. */
export function isAsShown(task: StoredTask, shown: Shown): boolean {
  if (isUnfinished(shown.state)) return isUnfinished(task.state) && task.recordKv.createRevision <= shown.asOf;
  return task.state === shown.state && isUnchanged(task, shown);
}

/**
 * Calls `change` if the task passes `test`. Otherwise it returns false.
 * @throws QuorateError `TASK_UNKNOWN`
 */
export async function ifAsShown(
  shown: ShownTask,
  { q, call }: Context,
  change: () => Promise<boolean>,
  test: typeof isAsShown = isAsShown,
): Promise<boolean> {
  using ctx = new OperationContext(q.store.clock, call);
  const [task] = await readTasks(q.tasks.type(shown.type).childType.typeContext, [shown.id], false, ctx);
  if (task === undefined) throw taskUnknown(shown.id);
  return test(task, shown) && (await change());
}
