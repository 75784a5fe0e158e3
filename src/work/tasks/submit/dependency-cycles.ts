/** Finds tasks that would wait for themselves, which can happen when an ID is reused or a debounced task is replaced. */

import type { CallOptions } from "../../../client/connection/store.ts";
import { OperationContext } from "../../../client/context/operation-context.ts";
import { readKeys } from "../../../client/kv/multi-read.ts";
import { clusterContext } from "../../../client/session/cluster-context.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { keysOf } from "../format/child-outcome.ts";
import { decodeBlocked } from "../format/task/format.ts";
import type { TaskReference } from "../format/task/record.ts";
import type { SubmitOptions } from "../store/options/options.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

const DEPENDENCIES_PER_READ = 16;
/** Without a bound, submitting a chain of tasks would take quadratic time. */
const MAX_READS_PER_SUBMISSION = 3;

/** Whether `after` includes the task `id`, directly or through the blocked tasks that `maxReads` requests reach. */
export async function dependsOn(
  { store, keys }: TaskTypeContext,
  after: readonly TaskReference[],
  id: string,
  ctx: OperationContext,
  maxReads: number = Number.POSITIVE_INFINITY,
): Promise<boolean> {
  const blockedKeyOf = (task: TaskReference): string => keysOf(task).blocked(task.id);
  const seen = new Set(after.map(blockedKeyOf));
  const unread = [...seen];
  for (let reads = 0; reads < maxReads && unread.length > 0 && !seen.has(keys.blocked(id)); reads++) {
    const blocked = [...(await readKeys(store, unread.splice(0, DEPENDENCIES_PER_READ), ctx)).values()];
    for (const key of blocked.flatMap((kv) => decodeBlocked(kv.key, kv.value).after.map(blockedKeyOf))) {
      if (!seen.has(key)) unread.push(key);
      seen.add(key);
    }
  }
  return seen.has(keys.blocked(id));
}

export function namesItself({ type }: TaskTypeContext, { id, after = [] }: SubmitOptions): boolean {
  return after.some((task) => task.id === id && task.type === type);
}

/**
 * Checks a submission that names itself in `after`. It is harmless only as a duplicate.
 * @throws QuorateError `INVALID_ARGUMENT` if the ID is free
 */
export async function requireDuplicate(
  { store, keys }: TaskTypeContext,
  id: string,
  options: CallOptions,
): Promise<void> {
  using ctx = clusterContext(store, options);
  if ((await readKeys(store, [keys.record(id)], ctx)).size > 0) return;
  throw invalidArgument(
    `tasks.submit: task ${JSON.stringify(id)} is in its own after list, so it would never start; remove it from after, or use another id`,
  );
}

/**
 * Warns if a task that was just submitted with its own ID is part of a short cycle. It is not rejected, because a worker
 * that saw the earlier task with this ID finish does not wait for the new one. The check follows the write, so that
 * concurrent submissions keep their order.
 */
export async function warnAboutCycle(typeContext: TaskTypeContext, id: string, options: SubmitOptions): Promise<void> {
  const { store, type } = typeContext;
  using ctx = new OperationContext(store.clock, options);
  // The task is stored, so a failed check must not fail the submission.
  const search = dependsOn(typeContext, options.after ?? [], id, ctx, MAX_READS_PER_SUBMISSION);
  if (!(await search.catch(() => false))) return;
  logOf(typeContext.store.clock).warnOnce(
    `task ${JSON.stringify(id)} of type ${JSON.stringify(type)} depends on a task that waits for this ID, so they may never start; cancel it and submit it with another id`,
    "QUORATE_DEPENDENCY_CYCLE",
  );
}
