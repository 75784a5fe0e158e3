/** Tells the pause of a queue or task type from a later one, so that Resume does not end a pause that it has not shown. */

import { required, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { pauseRevisionOf } from "../../../work/operations.ts";
import type { Context } from "../route.ts";

export interface ShownPause {
  /** The revision of the latest `pause()`, or 0 if it is not paused. */
  readonly pauseRevision: number;
}

export interface PauseChange extends ShownPause {
  readonly paused: boolean;
}

export const PAUSE_CHANGE: Spec<PauseChange> = {
  paused: required(is.exactBoolean),
  pauseRevision: required(is.revision),
};

export async function pauseDifference(
  kind: "task" | "queue",
  name: string,
  { pauseRevision: shown }: ShownPause,
  context: Context,
): Promise<string | undefined> {
  const current = await pauseRevisionOf(kind, name, context);
  if (current === shown) return undefined;
  if (current === 0) return `"${name}" has already been resumed`;
  return shown === 0 ? `"${name}" has already been paused` : `"${name}" was paused again since it was shown`;
}
