/**
 * Cancels tasks. A task that no worker holds finishes at once. For any other, a request is written, which the worker
 * applies. The request holds the task's message ID, so that a worker whose watch lags does not apply it to a later task
 * with the same task ID.
 *
 * A task with steps always gets a request first, because its children are cancelled in other transactions. If the client
 * stops in between, a worker does the rest (`steps/resumer.ts`).
 */
import type { ByteString, RequestOp } from "../../../../shared/wire/kv.ts";
import { hasCode, type OperationContext } from "../../../context/operation-context.ts";
import { putOp } from "../../../kv/requests.ts";
import { outcomeUnknown } from "../../../session/errors.ts";
import { batchesOf } from "../../bulk.ts";
import { isHidden } from "../../queue/layout.ts";
import { childOutcome, reportWrites } from "../state/child-outcome.ts";
import { taskUnknown } from "../state/errors.ts";
import type { OpenRecord, TaskReference } from "../state/record.ts";
import { stepsIn, unfinishedChildren } from "../state/step-format.ts";
import { archiveUnclaimed, discardOps } from "../store/archive.ts";
import { finishWrites, readOpenHistory } from "../store/history.ts";
import {
  type ChangeOptions,
  changeTasks,
  type StoredTask,
  TASKS_PER_CHANGE,
  type TaskChange,
} from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { clearOps } from "./remove.ts";

/**
 * Returns false if the task has already finished.
 * @throws QuorateError `TASK_UNKNOWN`
 */
export async function cancelTask(typeContext: TaskTypeContext, id: string, ctx: OperationContext): Promise<boolean> {
  const { changed, missing } = await cancelTasks(typeContext, [id], () => true, ctx);
  if (missing > 0) throw taskUnknown(id);
  return changed > 0;
}

/** Cancels those of the unfinished tasks that `isSelected` accepts. */
export async function cancelTasks(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  isSelected: (task: StoredTask) => boolean,
  ctx: OperationContext,
): ReturnType<typeof changeTasks> {
  const withSteps = new Set<string>();
  const begin: TaskChange = (task) => {
    const { id, record, state, cancellation } = task;
    if (record.state !== "open" || !isSelected(task)) return null;
    if (state !== "running") {
      if (!isHidden(record.lane)) return finishOps(typeContext, task, record, ctx);
      withSteps.add(id);
      if (cancellation !== undefined) return [];
    }
    return [putOp(typeContext.keys.cancellation(id), record.token)];
  };
  const counts = await changeTasks(typeContext, ids, begin, ctx, changeOptions(typeContext));
  try {
    await completeCancellations(typeContext, [...withSteps], ctx);
  } catch (error) {
    // The requests are stored. A task's workers may write its children's types, even if this client may not.
    if (hasCode(error, "TIMEOUT", "ABORTED")) throw outcomeUnknown("the cancellation", error);
    if (!hasCode(error, "PERMISSION_DENIED")) throw error;
  }
  return counts;
}

/** Finishes those of the tasks that have a cancellation request and no holder. */
export async function completeCancellations(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  ctx: OperationContext,
): Promise<void> {
  const finish: TaskChange = (task) =>
    task.record.state === "open" && task.state !== "running" && task.cancellation !== undefined
      ? finishOps(typeContext, task, task.record, ctx)
      : null;
  await changeTasks(typeContext, ids, finish, ctx, changeOptions(typeContext));
}

function changeOptions({ resultLeases }: TaskTypeContext): ChangeOptions {
  return { onLeaseLost: () => resultLeases.retire() };
}

/** Cancels tasks of any types, and their children. Those that no longer exist are skipped. */
export async function cancelChildren(
  typeContext: TaskTypeContext,
  children: readonly TaskReference[],
  ctx: OperationContext,
): Promise<void> {
  for (const [type, ofType] of Map.groupBy(children, (child) => child.type)) {
    for (const batch of batchesOf(ofType, TASKS_PER_CHANGE)) {
      const ids = batch.map(({ id }) => id);
      await cancelTasks(type === typeContext.type ? typeContext : typeContext.otherType(type), ids, () => true, ctx);
    }
  }
}

/** Whether the value of a cancellation request refers to this message. Clients of earlier releases leave it empty. */
export function cancels(request: ByteString | undefined, messageId: ByteString): boolean {
  return request === messageId || request === "";
}

async function finishOps(
  typeContext: TaskTypeContext,
  task: StoredTask,
  record: OpenRecord,
  ctx: OperationContext,
): Promise<readonly RequestOp[]> {
  const { store, keys, resultLeases } = typeContext;
  const { id, unchanged } = task;
  const { token, parent } = record;
  const lease = await resultLeases.lease(ctx);
  const open = await readOpenHistory(typeContext, id, record, ctx, { skipLargeInput: true });
  const archive = isHidden(record.lane) ? await archiveUnclaimed(typeContext, id, false, lease, ctx) : null;
  if (archive !== null) {
    const steps = stepsIn(archive.data, { skipsDamaged: true });
    await cancelChildren(typeContext, unfinishedChildren(steps, archive.data), ctx);
    for (const chunk of archive.chunks) {
      await ctx.race(store.txn({ compare: unchanged, success: [chunk], failure: [] }, ctx.callOptions()));
    }
  }
  const finishedAt = store.clock.wallClock();
  const history = { ...open, parent, finishedAt, stepBytes: archive?.stepBytes };
  const cancelled = { state: "cancelled" } as const;
  return [
    ...clearOps(typeContext, task),
    ...finishWrites(keys, { id, token }, cancelled, history, lease).commit,
    ...(archive?.commit ?? discardOps(keys, id)),
    ...reportWrites(parent, id, () => childOutcome(id, cancelled, finishedAt)).commit,
  ];
}
