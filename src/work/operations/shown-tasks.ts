/**
 * The bulk actions on tasks that an operator has seen. A front end divides a selection with `batchesFor`, and then changes
 * one batch after another, so that it can show progress and stop.
 */

import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import type { LinkKind, TaskLinks } from "../../shared/task-order/rounds.ts";
import { checkFilter, FILTER, type TaskFilter } from "../tasks/admin/listing/filter.ts";
import { readFailedTasks } from "../tasks/admin/repair/failed-task.ts";
import { warnIfRefused } from "../tasks/admin/repair/retried-children.ts";
import { readLinks } from "../tasks/admin/repair/task-links.ts";
import { type Shown, type TaskVersion, versionOf } from "../tasks/bulk/as-shown.ts";
import { cancelSelected } from "../tasks/bulk/cancel.ts";
import { removeAll, removeFailed } from "../tasks/bulk/remove.ts";
import { retryFailed, retrySelected } from "../tasks/bulk/retry.ts";
import { linksOf } from "../tasks/bulk/retry-order.ts";
import { type Selection, selectorOf } from "../tasks/bulk/selection.ts";
import type { Wording } from "../tasks/format/advice.ts";
import { taskUnknown } from "../tasks/format/errors.ts";
import type { TaskReference } from "../tasks/format/task/record.ts";
import { readTasks, TASKS_PER_CHANGE } from "../tasks/store/stored-task.ts";
import type { Operator } from "./operator.ts";

/** @throws QuorateError `TASK_UNKNOWN` */
export async function readVersion({ type, id }: TaskReference, { q, call }: Operator): Promise<TaskVersion> {
  const { typeContext } = q.tasks.type(type).childType;
  using ctx = new OperationContext(typeContext.store.clock, call);
  const [task] = await readTasks(typeContext, [id], false, ctx);
  if (task === undefined) throw taskUnknown(id);
  return versionOf(task);
}

export type BulkOperation = "retry" | "wake" | "cancel" | "remove";

interface Change {
  readonly type: string;
  readonly filter: TaskFilter;
  readonly keepSteps?: boolean;
  readonly keepCheckpoint?: boolean | undefined;
  /** Words the warnings about tasks that refuse. */
  readonly say: Wording;
}

function checkpointChoice(keepCheckpoint: boolean | undefined): { readonly keepCheckpoint?: boolean } {
  return keepCheckpoint === undefined ? {} : { keepCheckpoint };
}

/** Changes the failed tasks that match a filter and have not changed since `asOf`, and returns their number. */
export function changeFailed(
  {
    type,
    operation,
    filter,
    asOf,
    keepSteps = false,
    keepCheckpoint,
    say,
  }: Change & { readonly operation: "retry" | "remove"; readonly asOf: number },
  { q, call }: Operator,
): Promise<number> {
  const { typeContext } = q.tasks.type(type).childType;
  return operation === "retry"
    ? retryFailed(typeContext, { ...filter, ...call, keepSteps, ...checkpointChoice(keepCheckpoint) }, asOf, say)
    : removeFailed(typeContext, { ...filter, ...call }, asOf);
}

interface ShownChange extends Change {
  readonly operation: BulkOperation;
  /** A batch of `batchesFor`. */
  readonly tasks: readonly (Shown & { readonly id: string })[];
}

/** Changes those of the tasks that still match the filter and are as shown, and returns their number. */
export async function changeShown(
  { type, operation, tasks, filter, keepSteps = false, keepCheckpoint, say }: ShownChange,
  { q, call }: Operator,
): Promise<number> {
  if (tasks.length > TASKS_PER_CHANGE)
    throw invalidArgument(`${operation}: got ${tasks.length} tasks; send at most ${TASKS_PER_CHANGE}`);
  const { typeContext } = q.tasks.type(type).childType;
  const { clock } = typeContext.store;
  const { search } = checkFilter(operation, filter, FILTER, clock.wallClock());
  const shown = new Map(tasks.map((task) => [task.id, task]));
  const selection: Selection = { search, shown };
  if (operation === "retry")
    return await retrySelected(
      typeContext,
      { ...selection, ...call, keepSteps, ...checkpointChoice(keepCheckpoint) },
      say,
    );
  if (operation === "remove") return await removeAll(typeContext, { ...selection, ...call });
  using ctx = new OperationContext(clock, call);
  if (operation === "cancel") return await cancelSelected([typeContext], { ...selection, keepSteps }, ctx);
  const select = selectorOf(typeContext, selection, Number.POSITIVE_INFINITY, ctx);
  let woken = 0;
  for (const task of await readTasks(typeContext, [...shown.keys()], false, ctx)) {
    try {
      if ((await select(task)) && (await q.tasks.type(type).handle(task.id).wake(call))) woken++;
    } catch (error) {
      if (!hasCode(error, "TASK_UNKNOWN")) warnIfRefused(typeContext, error, say);
    }
  }
  return woken;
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
