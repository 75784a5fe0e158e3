/**
 * The bulk actions on tasks that an operator has seen. A front end divides a selection with `batchesFor`, and then changes
 * one batch after another, so that it can show progress and stop.
 */

import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { isError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import type { LinkKind, TaskLinks } from "../../shared/task-order/rounds.ts";
import { checkFilter, FILTER, isUnfinished, type TaskFilter } from "../tasks/admin/listing/filter.ts";
import { readFailedTasks } from "../tasks/admin/repair/failed-task.ts";
import { readLinks } from "../tasks/admin/repair/task-links.ts";
import { wakeTask } from "../tasks/admin/repair/wake.ts";
import { type Shown, type TaskVersion, versionOf } from "../tasks/bulk/as-shown.ts";
import { cancelSelected } from "../tasks/bulk/cancel.ts";
import { removeAll } from "../tasks/bulk/remove.ts";
import { retrySelected } from "../tasks/bulk/retry.ts";
import { linksOf } from "../tasks/bulk/retry-order.ts";
import { type Select, type Selection, selectorOf } from "../tasks/bulk/selection.ts";
import { messageIn, type Wording } from "../tasks/format/advice.ts";
import { taskUnknown } from "../tasks/format/errors.ts";
import type { StoredTask } from "../tasks/format/stage.ts";
import type { TaskReference } from "../tasks/format/task/record.ts";
import { readTasks, TASKS_PER_CHANGE } from "../tasks/store/stored-task.ts";
import type { TaskTypeContext } from "../tasks/store/type-context.ts";
import type { Operator } from "./operator.ts";
import { type BulkOperation, explainSkipped, type SkippedTask, wasCancelled } from "./skipped-tasks.ts";

/** @throws QuorateError `TASK_UNKNOWN` */
export async function readVersion({ type, id }: TaskReference, { q, call }: Operator): Promise<TaskVersion> {
  const { typeContext } = q.tasks.type(type).childType;
  using ctx = new OperationContext(typeContext.store.clock, call);
  const [task] = await readTasks(typeContext, [id], false, ctx);
  if (task === undefined) throw taskUnknown(id);
  return versionOf(task);
}

interface ShownChange {
  readonly type: string;
  readonly operation: BulkOperation;
  /** A batch of `batchesFor`. */
  readonly tasks: readonly (Shown & { readonly id: string })[];
  readonly filter: TaskFilter;
  readonly keepSteps?: boolean;
  readonly keepCheckpoint?: boolean | undefined;
  /** Words the remedies of the tasks that refuse. */
  readonly say: Wording;
}

export interface BulkOutcome {
  readonly changed: number;
  /** All the other tasks. */
  readonly skipped: readonly SkippedTask[];
}

/** Changes those of the tasks that still match the filter and are as shown. */
export async function changeShown(change: ShownChange, operator: Operator): Promise<BulkOutcome> {
  const { type, operation, tasks, filter, say } = change;
  if (tasks.length > TASKS_PER_CHANGE)
    throw invalidArgument(`${operation}: got ${tasks.length} tasks; send at most ${TASKS_PER_CHANGE}`);
  const { typeContext } = operator.q.tasks.type(type).childType;
  const { clock } = typeContext.store;
  using ctx = new OperationContext(clock, operator.call);
  const { search } = checkFilter(operation, filter, FILTER, clock.wallClock());
  const shown = new Map(tasks.map((task) => [task.id, task]));
  const refusals = new Map<string, string>();
  const onRefused = (id: string, error: unknown): void => {
    if (!isError(error) || !hasCode(error, "FAILED_PRECONDITION", "MALFORMED")) throw error;
    refusals.set(id, messageIn(say, error));
  };
  const selection = { search, shown, onRefused };
  const select = selectorOf(typeContext, selection, Number.POSITIVE_INFINITY, ctx);
  const changed = new Set(await CHANGES[operation]({ ...change, typeContext, selection, select, ctx }));
  const left = [...shown.values()].filter(({ id }) => !changed.has(id));
  const skipped = await explainSkipped({ typeContext, operation, select, refusals, ctx }, left);
  return { changed: changed.size, skipped };
}

interface Batch extends ShownChange {
  readonly typeContext: TaskTypeContext;
  readonly selection: Selection & { readonly onRefused: (id: string, error: unknown) => void };
  readonly select: Select;
  readonly ctx: OperationContext;
}

/** Each returns the IDs of the tasks that it has changed. */
const CHANGES: Readonly<Record<BulkOperation, (batch: Batch) => Promise<string[]>>> = {
  async retry({ typeContext, selection, keepSteps = false, keepCheckpoint, ctx }) {
    const retried: string[] = [];
    const choice = { keepSteps, ...(keepCheckpoint !== undefined && { keepCheckpoint }) };
    const onRetried = (id: string): void => void retried.push(id);
    await retrySelected(typeContext, { ...selection, ...ctx.callOptions(), ...choice, onRetried });
    return retried;
  },

  async wake(batch) {
    const woken: string[] = [];
    for (const { id } of await readSelected(batch)) {
      try {
        if (await wakeTask(batch.typeContext, id, batch.ctx)) woken.push(id);
      } catch (error) {
        if (!hasCode(error, "TASK_UNKNOWN")) batch.selection.onRefused(id, error);
      }
    }
    return woken;
  },

  /** A child that its parent in the same batch has cancelled counts too. */
  async cancel(batch) {
    const { typeContext, selection, keepSteps = false, ctx } = batch;
    const before = await readSelected(batch);
    await cancelSelected([typeContext], { ...selection, keepSteps }, ctx);
    return await changedAmong(batch, before, async (was, now) => {
      // A cancelled task may expire at once.
      if (now === undefined) return true;
      if (now.recordKv.modRevision === was.recordKv.modRevision && !isUnfinished(now.state)) return false;
      return was.cancellation === undefined && (await wasCancelled(typeContext, now, ctx));
    });
  },

  async remove(batch) {
    const before = await readSelected(batch);
    await removeAll(batch.typeContext, { ...batch.selection, ...batch.ctx.callOptions() });
    return await changedAmong(batch, before, async (_, now) => now === undefined);
  },
};

async function readSelected({ typeContext, tasks, select, ctx }: Batch): Promise<StoredTask[]> {
  const found = await readTasks(typeContext, [...new Set(tasks.map(({ id }) => id))], false, ctx);
  return (await Promise.all(found.map(select))).filter((task) => task !== null);
}

/** @param isChanged gets undefined for a task that is gone, even if another has its ID */
async function changedAmong(
  { typeContext, ctx }: Batch,
  before: readonly StoredTask[],
  isChanged: (was: StoredTask, now: StoredTask | undefined) => Promise<boolean>,
): Promise<string[]> {
  if (before.length === 0) return [];
  const after = await readTasks(
    typeContext,
    before.map(({ id }) => id),
    false,
    ctx,
  );
  const changed: string[] = [];
  for (const was of before) {
    const now = after.find(
      ({ id, recordKv }) => id === was.id && recordKv.createRevision === was.recordKv.createRevision,
    );
    if (await isChanged(was, now)) changed.push(was.id);
  }
  return changed;
}

/** Reads what `batchesFor` needs to know of some tasks of a type. */
export async function readShownLinks(
  { kind, type, ids }: { readonly kind: LinkKind; readonly type: string; readonly ids: readonly string[] },
  { q, call }: Operator,
): Promise<(TaskLinks | null)[]> {
  if (ids.length > TASKS_PER_CHANGE) throw invalidArgument(`got ${ids.length} tasks; send at most ${TASKS_PER_CHANGE}`);
  using ctx = new OperationContext(q.store.clock, call);
  if (kind !== "failedAfter")
    return await readLinks(
      q.store,
      kind,
      ids.map((id) => ({ type, id })),
      ctx,
    );
  const failed = await readFailedTasks(q.tasks.type(type).childType.typeContext, ids, async () => true, ctx);
  const links = new Map(failed.map((task) => [task.id, linksOf(task)]));
  return ids.map((id) => links.get(id) ?? null);
}
