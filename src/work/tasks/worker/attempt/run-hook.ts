/** Ends the call of the client's `run` hook when its run has ended. */

import type { Action } from "../../../handlers/attempts/life-cycle.ts";
import { encodeCleanups } from "../../format/steps/cleanup-marker.ts";
import { PATHS } from "../../format/steps/step-format.ts";
import type { HookCall } from "../../run/hook-call.ts";
import type { HookedRun, HookOutcome } from "../../run/hooks.ts";
import { startedMarkerOf } from "../../run/steps/cleanups.ts";
import type { Outcome, Settlement } from "./settlement.ts";

const OUTCOMES: Readonly<Record<Action, HookOutcome>> = {
  complete: "done",
  suspend: "suspended",
  continue: "continued",
  fail: "failed",
  retry: "failed",
  redeliver: "failed",
  split: "failed",
  snooze: "snoozed",
  cancel: "cancelled",
  release: "interrupted",
  postpone: "interrupted",
  abandon: "interrupted",
};

/** Returns the outcome to store, which is the hook's error if that has replaced a success. */
export async function endRunHook(hook: HookCall<HookedRun>, settlement: Settlement): Promise<Outcome> {
  const { task, attempt, outcome, action } = settlement;
  const error = outcome.type === "throw" ? outcome.thrown : (attempt.reason ?? task.delivery.signal.reason);
  const failure = await hook.end(OUTCOMES[action], error);
  if (task.isCleaningUp && attempt.steps === null && (action === "snooze" || action === "retry")) {
    // The hook has kept the cleanup from starting, and the task would be woken for it at once.
    const { log } = task.stepParts();
    await log.put(new Map([[PATHS.cleanups, encodeCleanups(startedMarkerOf(log))]]));
  }
  return failure === null ? outcome : { type: "throw", thrown: failure.thrown };
}
