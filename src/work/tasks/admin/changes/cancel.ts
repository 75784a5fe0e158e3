/**
 * Cancels tasks. A task that no worker holds finishes at once. For any other, a request is written, which the worker
 * applies. The request holds the task's message ID, so that a worker whose watch lags does not apply it to a later task
 * with the same task ID.
 *
 * A task with steps always gets a request first, because its children are cancelled in other transactions. If the client
 * stops in between, a worker does the rest (`../../worker/services/resumer.ts`), as it does if the holder of a task has died.
 *
 * A task with cleanup steps, or with an SQL transaction that may have committed, is not finished here.
 * It returns to the queue, and its next holder does the rest.
 */

import { hasCode, OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import { describeNamed } from "../../../../client/kv/names.ts";
import { clusterContext } from "../../../../client/session/cluster-context.ts";
import { outcomeUnknown } from "../../../../client/session/errors.ts";
import { inBackground } from "../../../../shared/arguments/background.ts";
import { warnIfLasting } from "../../../handlers/retried-errors.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { taskUnknown } from "../../format/errors.ts";
import type { Change } from "../../format/events.ts";
import type { StoredTask, Task } from "../../format/stage.ts";
import { groupsIn } from "../../format/steps/added-items.ts";
import { decodeCleanups } from "../../format/steps/cleanup-marker.ts";
import { PATHS, type StepData, stepsIn, unfinishedChildren } from "../../format/steps/step-format.ts";
import type { TaskReference } from "../../format/task/record.ts";
import { stopGroup } from "../../store/steps/groups.ts";
import { lastRunOps } from "../../store/steps/read-steps.ts";
import {
  type ChangeOptions,
  changeOf,
  changeTasks,
  readTasks,
  TASKS_PER_CHANGE,
  type TaskChange,
} from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { finishUnclaimed } from "./finish-unclaimed.ts";

/** The shortest and the longest pause before a client looks again at a task whose cancellation it has requested. */
const FIRST_CHECK_MS = 2_000;
const LAST_CHECK_MS = 600_000;

/** Returns the task with further conditions for its write, or null to leave it. */
export type Confirm = (task: StoredTask) => Promise<StoredTask | null>;

/**
 * Returns false if the task has already finished.
 * @throws QuorateError `TASK_UNKNOWN`
 */
export async function cancelTask(
  typeContext: TaskTypeContext,
  id: string,
  ctx: OperationContext,
  confirm?: Confirm,
): Promise<boolean> {
  let isClaimed = false;
  const isSelected = ({ position }: StoredTask): boolean => ((isClaimed = position === "claimed"), true);
  const { changed, missing } = await cancelTasks(typeContext, [id], isSelected, ctx, confirm);
  if (missing > 0) throw taskUnknown(id);
  if (isClaimed && changed > 0) {
    completeWhenReleased(typeContext, id).catch((error: unknown) =>
      warnIfLasting(
        typeContext.store.clock,
        describeNamed("task type", typeContext.type),
        "complete a cancellation",
        error,
      ),
    );
  }
  return changed > 0;
}

/** The holder may be dead, and the type may have no other worker. */
async function completeWhenReleased(typeContext: TaskTypeContext, id: string): Promise<void> {
  using idle = new OperationContext(typeContext.store.clock);
  for (let delayMs = FIRST_CHECK_MS; delayMs <= LAST_CHECK_MS; delayMs *= 1.25) {
    await idle.sleep(delayMs, { background: true });
    using ctx = clusterContext(typeContext.store);
    const [task] = await readTasks(typeContext, [id], false, ctx);
    if (task?.cancellation === undefined) return;
    if (task.position !== "claimed") {
      await completeCancellations(typeContext, [id], ctx);
      return;
    }
  }
}

/** Cancels those of the unfinished tasks that `isSelected` accepts. */
export async function cancelTasks(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  isSelected: (task: StoredTask) => boolean,
  ctx: OperationContext,
  confirm?: Confirm,
): ReturnType<typeof changeTasks> {
  const withSteps = new Set<string>();
  // Each task's message is read for its history. In the background, these reads share requests.
  using bulk = ids.length > 1 ? new OperationContext(typeContext.store.clock, inBackground(ctx.callOptions())) : null;
  const begin: TaskChange = (task) => {
    const { id, record, position, cancellation } = task;
    if (record.state !== "open" || !isSelected(task)) return null;
    if (position !== "claimed") {
      if (!record.hasSteps) return finishCancelled(typeContext, task, bulk ?? ctx);
      withSteps.add(id);
      if (cancellation !== undefined) return { compare: task.unchanged, success: [], wakeKeys: [] };
    }
    return changeOf(typeContext, task, { type: "requestCancellation" });
  };
  const change: TaskChange =
    confirm === undefined ? begin : (found) => confirm(found).then((task) => task && begin(task));
  const counts = await changeTasks(typeContext, ids, change, ctx, changeOptions(typeContext));
  await completeRequested(typeContext, [...withSteps], ctx);
  return counts;
}

/** Like `completeCancellations`, for the client that has just stored the requests. */
export async function completeRequested(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  ctx: OperationContext,
): Promise<void> {
  try {
    await completeCancellations(typeContext, ids, ctx);
  } catch (error) {
    // The requests are stored. A task's workers may write its children's types, even if this client may not.
    if (hasCode(error, "TIMEOUT", "ABORTED")) throw outcomeUnknown("the cancellation", error);
    if (!hasCode(error, "PERMISSION_DENIED")) throw error;
  }
}

/** Finishes those of the tasks that have a cancellation request and no holder, and returns their number. */
export async function completeCancellations(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  ctx: OperationContext,
): Promise<number> {
  const finish: TaskChange = (task) => (isCancelling(task) ? finishCancelled(typeContext, task, ctx) : null);
  return (await changeTasks(typeContext, ids, finish, ctx, changeOptions(typeContext))).changed;
}

/** Whether a task has a cancellation request and no holder. */
function isCancelling({ position, cancellation }: Task): boolean {
  return cancellation !== undefined && position !== "claimed";
}

function changeOptions({ resultLeases }: TaskTypeContext): ChangeOptions {
  return { withSettings: true, onLeaseLost: () => resultLeases.retire() };
}

/** Cancels tasks of any types, and their children. Those that no longer exist are skipped. */
export async function cancelChildren(
  typeContext: TaskTypeContext,
  children: readonly TaskReference[],
  ctx: OperationContext,
): Promise<void> {
  // Newest first, because those would start in the slots of the others.
  for (const [type, ofType] of Map.groupBy(children.toReversed(), (child) => child.type)) {
    for (const batch of batchesOf(ofType, TASKS_PER_CHANGE)) {
      const ids = batch.map(({ id }) => id);
      await cancelTasks(type === typeContext.type ? typeContext : typeContext.otherType(type), ids, () => true, ctx);
    }
  }
}

/** Stops the task's groups, and cancels the children that have not reported an outcome to these steps. */
export async function cancelChildrenIn(
  typeContext: TaskTypeContext,
  data: StepData,
  ctx: OperationContext,
): Promise<void> {
  for (const group of groupsIn(data.keys())) await stopGroup(typeContext.store, group, ctx);
  await cancelChildren(typeContext, unfinishedChildren(stepsIn(data, { skipsDamaged: true }), data), ctx);
}

async function finishCancelled(
  typeContext: TaskTypeContext,
  task: Task,
  ctx: OperationContext,
): Promise<Change | null> {
  const root = typeContext.keys.steps(task.id);
  const mayNeedWorker = task.record?.state === "open" && task.record.hasSteps && task.message !== undefined;
  const found = mayNeedWorker ? await readKeys(typeContext.store, lastRunOps(typeContext.keys, task.id), ctx) : null;
  if (found !== null && found.size > 0) {
    const marker = found.get(root + PATHS.cleanups);
    if (task.position !== "delay" || decodeCleanups(marker?.value).startedAfter !== undefined) return null;
    const [whole] = await readTasks(typeContext, [task.id], true, ctx);
    return whole?.cancellation === undefined ? null : changeOf(typeContext, whole, { type: "wakeForCleanup" });
  }
  return await finishUnclaimed(typeContext, task, { state: "cancelled" }, ctx, (data) =>
    cancelChildrenIn(typeContext, data, ctx),
  );
}
