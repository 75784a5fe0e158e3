/** The check of schedules that `q.tasks.erase()` starts with. */

import type { Store } from "../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { prefixRange } from "../../client/kv/requests.ts";
import { scanValues } from "../../client/kv/value-scan.ts";
import { refusal } from "../tasks/format/advice.ts";
import { hasLabels, type TaskLabels } from "../tasks/format/task/labels.ts";
import { nameOf, PREFIX, submitOptionsOf, tryDecodeSchedule } from "./stored-schedule.ts";

/**
 * A role that may not read the schedules skips this check.
 * @throws QuorateError `FAILED_PRECONDITION` if a schedule would submit more tasks with these labels
 */
export async function refuseSchedules(store: Store, labels: TaskLabels, ctx: OperationContext): Promise<void> {
  try {
    for await (const { kvs } of scanValues(store, prefixRange(PREFIX), {}, () => ctx.callOptions())) {
      for (const kv of kvs) {
        const schedule = tryDecodeSchedule(kv);
        // A paused schedule has no next occurrence either.
        if (typeof schedule?.next !== "number" || !hasLabels(submitOptionsOf(schedule).labels, labels)) continue;
        const problem = `the schedule ${JSON.stringify(nameOf(kv.key))} would submit more tasks with these labels`;
        throw refusal(
          () => `nothing was cancelled or deleted, because ${problem}. Delete or pause it, and erase again`,
        );
      }
    }
  } catch (error) {
    if (!hasCode(error, "PERMISSION_DENIED")) throw error;
  }
}
