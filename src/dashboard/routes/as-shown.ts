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
import { type Context, changed, type Guard } from "../route.ts";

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

/** @throws QuorateError `TASK_UNKNOWN` */
export async function readTask({ type, id }: TaskReference, { q, call }: Context): Promise<StoredTask> {
  using ctx = new OperationContext(q.store.clock, call);
  const [task] = await readTasks(q.tasks.type(type).childType.typeContext, [id], false, ctx);
  if (task === undefined) throw taskUnknown(id);
  return task;
}

function hasMoved({ id, state }: ShownTask): string {
  return `task "${id}" is no longer ${state}, or has run since it was shown`;
}

export const taskIsAsShown: Guard<ShownTask> = async (shown, context) =>
  isAsShown(await readTask(shown, context), shown) ? undefined : hasMoved(shown);

/** For an action on the delay or wait that was shown. */
export const taskHasNotRun: Guard<ShownTask> = async (shown, context) =>
  isUnchanged(await readTask(shown, context), shown) ? undefined : hasMoved(shown);

export const isSameTask: Guard<TaskReference & AsOf> = async (shown, context) =>
  (await readTask(shown, context)).recordKv.createRevision <= shown.asOf
    ? undefined
    : `task "${shown.id}" was replaced by another with its ID`;

/** The library's call has its own atomic check of the state, and returns false if the task has moved after the guard. */
export function requireDone(shown: ShownTask, isDone: boolean, otherCause = ""): null {
  if (!isDone) throw changed(hasMoved(shown) + otherCause);
  return null;
}
