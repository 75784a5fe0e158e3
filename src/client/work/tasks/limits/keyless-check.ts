/** Warns when a task runs without the key that its type's `perKey` limits need. */
import { logOf } from "../../../../shared/arguments/warning.ts";
import type { Job } from "../state/record.ts";
import type { KeyLimits } from "../store/options.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

/** The worker checks this, because producers, schedules and SQL need not know the limits. */
export function warnIfKeyless({ store, type }: TaskTypeContext, perKey: KeyLimits, { id, key, parent }: Job): void {
  if (key !== undefined || (perKey.concurrency ?? perKey.rate) === undefined) return;
  // With its parent's key, a child of the same type could wait for the slot that the parent holds.
  if (parent?.type === type) return;
  logOf(store.clock).warnOnce(
    `task ${JSON.stringify(type)}: the task ${JSON.stringify(id)} has no key, so perKey does not limit it: submit tasks with a key, or use perType to limit all of them`,
    "QUORATE_TASK_WITHOUT_KEY",
    `task without key ${type}`,
    { taskType: type, taskId: id },
  );
}
