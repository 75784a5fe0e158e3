/**
 * Limits an action to what an operator has seen. A view has the store's revision as `asOf`, and the action passes it
 * back. What was created or has finished after that revision was not confirmed, so the action leaves it alone.
 */
import { isUnfinished } from "../admin/listing/filter.ts";
import type { StoredTask, TaskState } from "../format/stage.ts";

export interface Shown {
  readonly state: TaskState;
  readonly asOf: number;
}

/** A task's state, and the revisions of its submission and of its latest change. */
export interface TaskVersion {
  readonly state: TaskState;
  readonly createdAt: number;
  readonly changedAt: number;
}

export function versionOf({ state, recordKv }: StoredTask): TaskVersion {
  return { state, createdAt: recordKv.createRevision, changedAt: recordKv.modRevision };
}

/** An unfinished task changes all the time, so it only has to be the same task, and still unfinished. */
export function isAsShown(task: TaskVersion, shown: Shown): boolean {
  if (isUnfinished(shown.state)) return isUnfinished(task.state) && task.createdAt <= shown.asOf;
  return task.state === shown.state && task.changedAt <= shown.asOf;
}
