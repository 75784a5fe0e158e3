/** The guards that limit an action on one task to what the page has shown. */

import type { TaskReference, TaskState } from "../../../index.ts";
import { required, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { isAsShown, readAbandonment, readVersion } from "../../../work/operations.ts";
import { changed, type Guard } from "../route.ts";

export interface AsOf {
  readonly asOf: number;
}

export interface Shown extends AsOf {
  readonly state: TaskState;
}

export type ShownTask = TaskReference & Shown;

export const AS_OF: Spec<AsOf> = { asOf: required(is.revision) };
export const SHOWN: Spec<Shown> = {
  ...AS_OF,
  state: required(is.oneOf("blocked", "waiting", "running", "done", "cancelled", "failed")),
};

function hasMoved({ id, state }: ShownTask): string {
  return `task "${id}" is no longer ${state}, or has run since it was shown`;
}

export const taskIsAsShown: Guard<ShownTask> = async (shown, context) =>
  isAsShown(await readVersion(shown, context), shown) ? undefined : hasMoved(shown);

/** The reason that a dialog has given why a failed child's parent has no use for its retry. */
export interface ShownAbandonment {
  readonly abandoned?: string | undefined;
}

export const ABANDONMENT: Spec<ShownAbandonment> = { abandoned: is.text };

export const isAbandonmentShown: Guard<TaskReference & ShownAbandonment> = async (shown, context) => {
  const reason = shown.abandoned === undefined ? await readAbandonment(shown, context) : undefined;
  return reason && `the work of task "${shown.id}" may have been replaced or undone, because ${reason}`;
};

export const mayRunAgain: Guard<ShownTask & ShownAbandonment> = async (shown, context) =>
  (await taskIsAsShown(shown, context)) ?? (await isAbandonmentShown(shown, context));

/** For an action on the delay or wait that was shown. */
export const taskHasNotRun: Guard<ShownTask> = async (shown, context) =>
  (await readVersion(shown, context)).changedAt <= shown.asOf ? undefined : hasMoved(shown);

export const isSameTask: Guard<TaskReference & AsOf> = async (shown, context) =>
  (await readVersion(shown, context)).createdAt <= shown.asOf
    ? undefined
    : `task "${shown.id}" was replaced by another with its ID`;

/** The library's call has its own atomic check of the state, and returns false if the task has moved after the guard. */
export function requireDone(shown: ShownTask, isDone: boolean, otherCause = ""): null {
  if (!isDone) throw changed(hasMoved(shown) + otherCause);
  return null;
}
