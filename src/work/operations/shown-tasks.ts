/**
 * The bulk actions on tasks that an operator has seen. A front end asks for the batches of a selection, and then changes
 * one after another, so that it can show progress and stop.
 */

import type { Store } from "../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { batchesOf } from "../storage/bulk.ts";
import { checkFilter, FILTER, type TaskFilter } from "../tasks/admin/listing/filter.ts";
import { dependantsFirst, nameOf, parentsFirst, type Round } from "../tasks/admin/repair/cancel-order.ts";
import { warnIfRefused } from "../tasks/admin/repair/retried-children.ts";
import type { Wording } from "../tasks/format/advice.ts";
import { taskUnknown } from "../tasks/format/errors.ts";
import { STATE_OF, type TaskStage } from "../tasks/format/stage.ts";
import type { TaskReference } from "../tasks/format/task/record.ts";
import { readTasks, TASKS_PER_CHANGE } from "../tasks/store/stored-task.ts";
import { type Shown, type TaskVersion, versionOf } from "./as-shown.ts";
import { cancelSelected } from "./bulk-cancel.ts";
import { removeFailed, removeOfType } from "./bulk-remove.ts";
import { retryFailed, retrySelected } from "./bulk-retry.ts";
import type { Operator } from "./operator.ts";
import { inRetryOrder } from "./retry-order.ts";
import { type SelectedType, type Selection, selectorOf } from "./selection.ts";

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
  if (operation === "remove") return await removeOfType(typeContext, { ...selection, ...call });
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

const TASKS_PER_BATCH = 50;

export interface TaskBatch {
  readonly type: string;
  readonly ids: readonly string[];
}

/** The tasks of a type that were shown in one stage. */
export interface ShownStage extends TaskBatch {
  readonly stage: TaskStage;
}

/** Returns each task once, in batches whose order is that of `retryFailed` for a retry, and otherwise of `cancelAll`. */
export async function batchesFor(
  operation: BulkOperation,
  stages: readonly ShownStage[],
  { q, call }: Operator,
): Promise<TaskBatch[]> {
  using ctx = new OperationContext(q.store.clock, call);
  const all = stages.flatMap(({ type, stage, ids }) => ids.map((id) => ({ type, id, stage })));
  const rounds: Round[] =
    operation === "retry" ? await retryRounds(all, q, ctx) : await cancelRounds(q.store, all, ctx);
  const pending = new Set(all.map(nameOf));
  const runs: { readonly type: string; readonly ids: string[] }[] = [];
  for (const round of rounds.concat([all])) {
    for (const [type, tasks] of Map.groupBy(round, (task) => task.type)) {
      for (const task of tasks) {
        if (!pending.delete(nameOf(task))) continue;
        if (runs.at(-1)?.type !== type) runs.push({ type, ids: [] });
        runs.at(-1)?.ids.push(task.id);
      }
    }
  }
  return runs.flatMap(({ type, ids }) => batchesOf(ids, TASKS_PER_BATCH).map((batch) => ({ type, ids: batch })));
}

async function retryRounds(tasks: readonly TaskReference[], q: Operator["q"], ctx: OperationContext): Promise<Round[]> {
  const candidates = new Map<SelectedType, string[]>();
  for (const [name, ofType] of Map.groupBy(tasks, ({ type }) => type)) {
    const type: SelectedType = { typeContext: q.tasks.type(name).childType.typeContext, select: async (task) => task };
    candidates.set(
      type,
      ofType.map(({ id }) => id),
    );
  }
  const rounds: Round[] = [];
  for await (const page of inRetryOrder(candidates, ctx)) for (const { type, id } of page) rounds.push([{ type, id }]);
  return rounds;
}

/** The steps of `bulk-cancel.ts`. They leave out the finished tasks, and can have ancestors that are not selected. */
async function cancelRounds(
  store: Store,
  tasks: readonly (TaskReference & { readonly stage: TaskStage })[],
  ctx: OperationContext,
): Promise<Round[]> {
  const inStep = Map.groupBy(tasks, ({ stage }) => (STATE_OF[stage] === "blocked" ? stage : STATE_OF[stage]));
  const steps = [await dependantsFirst(store, inStep.get("blockedByDependencies") ?? [], ctx)];
  for (const step of ["blockedByKey", "waiting", "running"] as const)
    steps.push(await parentsFirst(store, inStep.get(step) ?? [], ctx, { startsWithRoots: step !== "running" }));
  return steps.flat();
}
