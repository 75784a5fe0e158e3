/**
 * Implements `queueMs`, the time within which a task must start. The task gets a key on a lease that expires after that
 * time. The store thus measures the time, and the clocks of different clients are never compared.
 */

import { isResponseLost, noSpaceOf } from "../../../client/connection/no-space.ts";
import type { CallOptions } from "../../../client/connection/store.ts";
import { hasCode } from "../../../client/context/operation-context.ts";
import type { StagedPut } from "../../../client/kv/staging.ts";
import { clusterContext } from "../../../client/session/cluster-context.ts";
import { patiently } from "../../../client/session/preliminary-request.ts";
import { period } from "../../../shared/arguments/times.ts";
import { absentTask } from "../format/stage.ts";
import { encodeJson } from "../format/task/record.ts";
import { changeOf, commit } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

/**
 * Starts a task's queue timeout. Must be called before the task is submitted. Returns false, without any effect, if
 * the task already exists.
 */
export async function startQueueTimeout(
  typeContext: TaskTypeContext,
  id: string,
  ms: number,
  options: CallOptions,
): Promise<boolean> {
  period(ms, "tasks.submit", "queueMs plus delayMs");
  const { deadlines } = typeContext.state;
  using ctx = clusterContext(typeContext.store, options);
  for (;;) {
    // If the task has no record, any existing timeout key was left by a failed submission. That key would expire too
    // early, so it is overwritten.
    const event = { type: "setDeadline", deadline: await deadlines.deadline(ms, ctx) } as const;
    const change = changeOf(typeContext, absentTask(typeContext, id), event);
    try {
      return change !== null && (await patiently(typeContext.store, ctx, () => commit(typeContext, [change], ctx)));
    } catch (error) {
      // Retry with a new lease if this one has expired or the response was lost. Repeating the write only replaces
      // the key.
      if (!(hasCode(error, "LEASE_NOT_FOUND") || isResponseLost(error)) || ctx.isDone) throw noSpaceOf(error) ?? error;
      deadlines.retire(ms);
    }
  }
}

/** Returns the write with which a transaction starts a task's queue timeout at its commit. */
export function stagedQueueTimeout({ keys }: TaskTypeContext, id: string, ms: number): StagedPut {
  period(ms, "tasks.submit", "queueMs plus delayMs");
  return { key: keys.queueTimeout(id), value: encodeJson(ms), keepMs: ms };
}
