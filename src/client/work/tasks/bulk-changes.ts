/** Retries or deletes the tasks that match a filter, a page at a time. Tasks submitted after the call began are kept. */

import { badValue, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { CallOptions } from "../../connection/store.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { rangeRequest } from "../../kv/requests.ts";
import { BULK, type BulkOptions, batchesOf, oneOrMore } from "../storage/bulk.ts";
import { removal } from "./admin/changes/remove.ts";
import { removeMessagesTo } from "./admin/changes/remove-messages.ts";
import { countTasks } from "./admin/listing/counts.ts";
import {
  checkFilter,
  isUnfinished,
  isUnindexed,
  SCAN,
  type Search,
  selectionOf,
  type TaskScanOptions,
} from "./admin/listing/filter.ts";
import { labelSource } from "./admin/listing/label-index.ts";
import { scanTasks } from "./admin/listing/list.ts";
import { Matcher } from "./admin/listing/match.ts";
import { scanRange } from "./admin/listing/record-scan.ts";
import { sourcesOf } from "./admin/listing/sources.ts";
import { AbandonedChildren } from "./admin/repair/abandoned-children.ts";
import { type FailedTask, readFailedTasks } from "./admin/repair/failed-task.ts";
import { warnIfRefused } from "./admin/repair/retried-children.ts";
import { RETRY, resubmit, type TaskRetryOptions } from "./admin/repair/retry.ts";
import type { Wording } from "./format/advice.ts";
import { STATE_OF, type StoredTask, type TaskStage, type TaskState } from "./format/stage.ts";
import { removeErrorTexts } from "./legacy/error-texts.ts";
import { deleteStaleLabels } from "./legacy/stale-labels.ts";
import { changeTasks, readTasks, TASKS_PER_CHANGE, type TaskChange } from "./store/stored-task.ts";
import type { TaskTypeContext } from "./store/type-context.ts";

/** Options of `TaskType.purge`. */
export interface TaskPurgeOptions extends BulkOptions, Omit<TaskScanOptions, "state"> {
  /** The states of the tasks to delete. It can be left out if `stage` is given. */
  readonly state: Exclude<TaskState, "running"> | readonly Exclude<TaskState, "running">[];
}

/** Options that select the tasks for `retryFailed` and `removeFailed`. `state` and `stage` can only be `failed`. */
export interface FailedTasksOptions extends CallOptions, TaskScanOptions {
  /** Maximum number of tasks; default: all. */
  readonly limit?: number;
}

/** Options of `TaskType.retryFailed`. */
export interface RetryFailedOptions extends FailedTasksOptions, Pick<TaskRetryOptions, "keepSteps"> {
  /**
   * Also retries the children that are otherwise skipped: those of a cancelled parent, and those of `call` whose parent
   * has moved on or expired. Their parents do not get the new results. Default: false.
   */
  readonly includeAbandoned?: boolean;
}

export function specFor(...states: readonly TaskState[]): Spec<BulkOptions & TaskScanOptions> {
  const stages = Object.keys(STATE_OF).filter((stage) => states.includes(STATE_OF[stage as TaskStage]));
  return { ...BULK, ...SCAN, state: oneOrMore(...states), stage: is.oneOf(...stages) };
}

/** A further condition on the tasks that match the filter. */
type Condition = (task: StoredTask) => boolean;

export type Checked = BulkOptions &
  Pick<TaskScanOptions, "onProgress"> & { readonly search: Search; readonly only?: Condition | undefined };

/** Returns the task with further conditions for its write, or null to leave it. */
export type Select = (task: StoredTask) => Promise<StoredTask | null>;

export function checkPurge(options: Partial<TaskPurgeOptions>, now: number): Checked {
  const spec = specFor("blocked", "waiting", "done", "failed", "cancelled");
  const checked = checkFilter("tasks.purge", options, spec, now, []);
  if (checked.search.states.length === 0) {
    const remedy = 'give "blocked" or "waiting" or "done" or "failed" or "cancelled", or give a stage';
    throw badValue(undefined, "tasks.purge", "state", remedy);
  }
  return checked;
}

export async function purgeTasks(typeContext: TaskTypeContext, options: Partial<TaskPurgeOptions>): Promise<number> {
  return await removeSelected(typeContext, checkPurge(options, typeContext.store.clock.wallClock()));
}

/** Deletes the selected failed tasks and returns their number. */
export async function removeFailed(
  typeContext: TaskTypeContext,
  options?: FailedTasksOptions,
  only?: Condition,
): Promise<number> {
  return await removeSelected(typeContext, { ...checkFailed(typeContext, "tasks.removeFailed", options), only });
}

function checkFailed({ store }: TaskTypeContext, call: string, options: FailedTasksOptions | undefined): Checked {
  return checkFilter(call, options, specFor("failed"), store.clock.wallClock(), ["failed"]);
}

async function removeSelected(typeContext: TaskTypeContext, checked: Checked): Promise<number> {
  const { store, keys } = typeContext;
  using ctx = new OperationContext(store.clock, checked);
  await removeErrorTexts(typeContext, ctx);
  const { header, kvs } = await ctx.race(store.range(rangeRequest(keys.sendingMarker), ctx.callOptions()));
  const { search, limit = Number.POSITIVE_INFINITY, onProgress, only } = checked;
  const select = selectorOf(typeContext, search, header.revision, ctx, only);
  let [examined, removed] = [0, 0];
  const apply = async (ids: readonly string[]): Promise<void> => {
    const selected = new Set<string>();
    const remove = (isStoreFull: boolean): ReturnType<typeof changeTasks> => {
      const change: TaskChange = async (found) => {
        const task = await select(found);
        if (task !== null) selected.add(task.id);
        return task && (await removal(typeContext, task, ctx, isStoreFull));
      };
      return changeTasks(typeContext, ids, change, ctx);
    };
    const { changed } = await remove(false).catch((error: unknown) => {
      if (!hasCode(error, "NO_SPACE")) throw error;
      return remove(true);
    });
    removed += changed;
    if (kvs.length > 0) await removeMessagesTo(typeContext, [...selected], header.revision, ctx);
    onProgress?.({ examined, matched: removed });
  };
  const onExamined = (count: number): void => {
    examined += count;
    onProgress?.({ examined, matched: removed });
  };
  const change = { select, apply, onExamined, remaining: () => limit - removed };
  await changeCandidates(typeContext, passesOf(typeContext, search, ctx), change, ctx);
  const isWhole = removed < limit;
  const labelled = isWhole ? await labelSource(typeContext, search, () => ctx.callOptions()) : undefined;
  if (labelled !== undefined) await deleteStaleLabels(typeContext, labelled.prefix, ctx);
  return removed;
}

/** @param begunAt the revision at which the call began */
export function selectorOf(
  typeContext: TaskTypeContext,
  search: Search,
  begunAt: number,
  ctx: OperationContext,
  only?: Condition,
): Select {
  const matcher = new Matcher(typeContext, search, ctx);
  return async (found) => {
    const task = await matcher.confirm(found);
    if (task === null || task.recordKv.createRevision > begunAt || only?.(task) === false) return null;
    // This call frees slots. A task that takes one of them was blocked when the call began.
    return search.states.includes("blocked") || (task.slot?.createRevision ?? 0) <= begunAt ? task : null;
  };
}

interface BulkChange {
  readonly select: Select;
  /** Changes those of the tasks that `select` accepts. */
  readonly apply: (ids: readonly string[]) => Promise<void>;
  /** How many more tasks may be changed. */
  readonly remaining: () => number;
  readonly onExamined: (count: number) => void;
}

export async function changeCandidates(
  typeContext: TaskTypeContext,
  passes: Iterable<Pass>,
  { select, apply, remaining, onExamined }: BulkChange,
  ctx: OperationContext,
): Promise<void> {
  const selectedAmong = async (batch: readonly string[]): Promise<string[]> => {
    const tasks = await Promise.all((await readTasks(typeContext, batch, false, ctx)).map(select));
    return batch.filter((id) => tasks.some((task) => task?.id === id));
  };
  const ids: string[] = [];
  /** Leaves fewer than `atLeast` IDs. */
  const changeFound = async (atLeast: number): Promise<void> => {
    while (remaining() > 0 && ids.length >= Math.min(atLeast, remaining())) {
      ctx.throwIfDone();
      let batch = ids.splice(0, TASKS_PER_CHANGE);
      // Otherwise a small limit would make the candidates that do not match take a request each.
      if (batch.length > remaining()) batch = await selectedAmong(batch);
      while (batch.length > 0 && remaining() > 0) await apply(batch.splice(0, remaining()));
    }
  };
  for (const pass of passes) {
    if (remaining() <= 0) break;
    for await (const batch of pass) {
      ids.push(...batch.tasks.map(({ id }) => id));
      onExamined(batch.examined);
      await changeFound(batch.tasks.length === 0 ? 1 : TASKS_PER_CHANGE);
      if (remaining() <= 0) break;
    }
    await changeFound(1);
  }
}

/** Tasks that may match. Each is read and tested before it is changed. */
interface Candidates {
  readonly tasks: readonly { readonly id: string }[];
  readonly examined: number;
}

export type Pass = AsyncGenerator<Candidates, void, undefined>;

/** Blocked tasks come first, because they would start or fail once the tasks that they wait for are gone. */
export function* passesOf(typeContext: TaskTypeContext, search: Search, ctx: OperationContext): Generator<Pass> {
  const scan = (...states: readonly TaskState[]): Pass => scanTasks(typeContext, { ...search, states }, ctx);
  const paged = (state: TaskState): Pass => pages(typeContext, { ...search, states: [state] }, ctx);
  async function* amongDone(state: TaskState): Pass {
    if ((await countTasks(typeContext, ctx.callOptions())).counts.done > 0) yield* scan(state);
  }
  const { states, stage, prefix } = search;
  if (isUnindexed(search) || (stage ?? search.labels) !== undefined) {
    if (states.length > 1 && states.includes("blocked")) yield scan("blocked");
    yield scan(...states);
    return;
  }
  const unfinished = states.filter(isUnfinished);
  for (const state of unfinished) yield prefix === "" ? paged(state) : scan(state);
  // Finds the tasks that have moved behind those passes.
  if (unfinished.length > (prefix === "" ? 0 : 1)) yield scan(...unfinished);
  for (const state of states.slice(unfinished.length)) {
    if (state !== "done") yield paged(state);
    // The index lacks the tasks that the first release finished, which are counted as done.
    yield amongDone(state);
  }
}

/** Lists the IDs in one label's index, or else in one state's index or messages. It also applies the prefix. */
async function* pages(typeContext: TaskTypeContext, search: Search, ctx: OperationContext): Pass {
  const nextRead = (): CallOptions => {
    ctx.throwIfDone();
    return ctx.callOptions();
  };
  const labelled = await labelSource(typeContext, search, nextRead);
  const sources = labelled
    ? [labelled]
    : sourcesOf(typeContext, selectionOf(search), encodeURIComponent(search.prefix), nextRead);
  for (const { range, keysOnly, taskOf } of sources) {
    for await (const { kvs } of scanRange(typeContext.store, range, { keysOnly }, nextRead)) {
      for (const batch of batchesOf(kvs, TASKS_PER_CHANGE)) {
        const listed = await Promise.all(batch.map(async (kv) => await taskOf(kv)));
        yield { tasks: listed.filter((task) => task !== null), examined: batch.length };
      }
    }
  }
}

const SMALL_BYTES = 256 << 10;

/**
 * Retries the selected failed tasks and returns their number. Makes one pass in ID order, so a task that fails again is
 * not retried twice.
 * @param say words the refusals, for a dashboard that shares the application's client
 */
export async function retryFailed(
  typeContext: TaskTypeContext,
  options?: RetryFailedOptions,
  say?: Wording,
  only: Condition = () => true,
): Promise<number> {
  const spec = { ...specFor("failed"), keepSteps: RETRY.keepSteps, includeAbandoned: is.exactBoolean };
  const {
    search,
    limit = Number.POSITIVE_INFINITY,
    onProgress,
    keepSteps,
    includeAbandoned = false,
    ...call
  } = checkFilter("tasks.retryFailed", options, spec, typeContext.store.clock.wallClock(), ["failed"]);
  using ctx = new OperationContext(typeContext.store.clock, call);
  const matcher = new Matcher(typeContext, search, ctx);
  const readSelected = (ids: readonly string[]): Promise<FailedTask[]> =>
    readFailedTasks(typeContext, ids, async (task) => only(task) && (await matcher.confirm(task)) !== null, ctx);
  using abandoned = new AbandonedChildren(typeContext, say);
  const retryOne = async (task: FailedTask): Promise<boolean> => {
    if (!includeAbandoned && (await abandoned.skips(task, ctx))) return false;
    return await resubmit(typeContext, task, call, ctx, { keepSteps }).catch((error: unknown) =>
      warnIfRefused(typeContext, error, say),
    );
  };
  const retry = async (tasks: readonly FailedTask[]): Promise<number> => {
    const results = await Promise.all(tasks.map(retryOne));
    const reopened = tasks.filter((_, at) => results[at]);
    if (!includeAbandoned) await abandoned.cancelOrphans(reopened, ctx);
    return reopened.length;
  };
  const dependents = new Set<string>();
  let [examined, retried] = [0, 0];
  for await (const page of limit > 0 ? pages(typeContext, search, ctx) : []) {
    const selected = await readSelected(page.tasks.map(({ id }) => id));
    while (selected.length > 0 && retried < limit) {
      const small: FailedTask[] = [];
      for (const task of selected.splice(0, limit - retried)) {
        if (task.history.after?.some(({ type }) => type === typeContext.type)) dependents.add(task.id);
        else if (isSmall(task)) small.push(task);
        // Tasks with large inputs or steps are resubmitted one at a time, to bound memory use.
        else retried += await retry([task]);
      }
      retried += await retry(small);
    }
    examined += page.examined;
    onProgress?.({ examined, matched: retried });
    if (retried === limit) break;
  }
  // Retry dependencies first. A task that is retried before its failed dependency would fail again at once.
  const retryInOrder = async (id: string): Promise<void> => {
    if (retried === limit || !dependents.delete(id)) return;
    const [task] = await readSelected([id]);
    if (task === undefined) return;
    for (const dependency of task.history.after ?? []) {
      if (dependency.type === typeContext.type) await retryInOrder(dependency.id);
    }
    if (retried < limit) retried += await retry([task]);
    onProgress?.({ examined, matched: retried });
  };
  for (const id of dependents) await retryInOrder(id);
  return retried;
}

function isSmall({ history }: FailedTask): boolean {
  return (history.chunks?.count ?? 0) <= 1 && (history.stepBytes ?? 0) <= SMALL_BYTES;
}
