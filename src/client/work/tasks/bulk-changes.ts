/** Cancels, retries or deletes the tasks that match a filter, a page at a time. Tasks submitted after the call began are kept. */

import { badValue, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { CallOptions } from "../../connection/store.ts";
import { OperationContext } from "../../context/operation-context.ts";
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
import { CANCEL, cancelAllFailed, cancelAllWithDescendants } from "./admin/repair/cancel-descendants.ts";
import { type FailedTask, readFailedTasks } from "./admin/repair/failed-task.ts";
import { warnIfRefused } from "./admin/repair/retried-children.ts";
import { RETRY, resubmit, type TaskRetryOptions } from "./admin/repair/retry.ts";
import type { Wording } from "./format/advice.ts";
import { STATE_OF, type StoredTask, type TaskStage, type TaskState } from "./format/stage.ts";
import { removeErrorTexts } from "./legacy/error-texts.ts";
import { deleteStaleLabels } from "./legacy/stale-labels.ts";
import { changeTasks, readTasks, TASKS_PER_CHANGE, type TaskChange } from "./store/stored-task.ts";
import type { TaskTypeContext } from "./store/type-context.ts";

/** Options of `TaskType.cancelAll`. */
export interface CancelAllOptions extends BulkOptions, Omit<TaskScanOptions, "state"> {
  /** Only tasks in these states; default: that of `stage`, or else `blocked` and `waiting`. */
  readonly state?: Exclude<TaskState, "done" | "cancelled"> | readonly Exclude<TaskState, "done" | "cancelled">[];
  /** Also cancels the selected failed tasks in which steps followed the failure, as in `TaskHandle.cancel`. Default: false. */
  readonly keepSteps?: boolean;
}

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

function specFor(...states: readonly TaskState[]): Spec<BulkOptions & TaskScanOptions> {
  const stages = Object.keys(STATE_OF).filter((stage) => states.includes(STATE_OF[stage as TaskStage]));
  return { ...BULK, ...SCAN, state: oneOrMore(...states), stage: is.oneOf(...stages) };
}

/** A further condition on the tasks that match the filter. */
type Condition = (task: StoredTask) => boolean;

type Checked = BulkOptions &
  Pick<TaskScanOptions, "onProgress"> & { readonly search: Search; readonly only?: Condition | undefined };

type Apply = (
  ids: readonly string[],
  select: (task: StoredTask) => Promise<StoredTask | null>,
  ctx: OperationContext,
) => Promise<{ readonly changed: number }>;

export function checkCancelAll(
  options: CancelAllOptions | undefined,
  now: number,
): Checked & Pick<CancelAllOptions, "keepSteps"> {
  const spec = { ...specFor("blocked", "waiting", "running", "failed"), keepSteps: CANCEL.keepSteps };
  return checkFilter("tasks.cancelAll", options, spec, now, ["blocked", "waiting"]);
}

export async function cancelAll(typeContext: TaskTypeContext, options?: CancelAllOptions): Promise<number> {
  const { keepSteps, ...checked } = checkCancelAll(options, typeContext.store.clock.wallClock());
  // A task that runs or has steps may not finish at once, and a later page can find it again.
  const unfinished = new Set<string>();
  return await changeSelected(typeContext, checked, async (ids, select, ctx) => {
    const counted = new Set(ids.filter((id) => unfinished.has(id)));
    const isSelected = ({ id, state, position, record, cancellation }: StoredTask): boolean => {
      if (cancellation !== undefined && (state === "running" || counted.has(id))) return false;
      if (position === "claimed" || (record.state === "open" && record.hasSteps)) unfinished.add(id);
      return true;
    };
    const { changed } = await cancelAllWithDescendants(typeContext, ids, isSelected, ctx, select);
    const includesFailed = checked.search.states.includes("failed");
    return {
      changed: changed + (includesFailed ? await cancelAllFailed(typeContext, ids, ctx, select, keepSteps) : 0),
    };
  });
}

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
  const remove: Apply = async (ids, select) => {
    const selected = new Set<string>();
    const change: TaskChange = async (found) => {
      const task = await select(found);
      if (task !== null) selected.add(task.id);
      return task && (await removal(typeContext, task, ctx));
    };
    const outcome = await changeTasks(typeContext, ids, change, ctx);
    if (kvs.length > 0) await removeMessagesTo(typeContext, [...selected], header.revision, ctx);
    return outcome;
  };
  const removed = await changeBegunAt(header, typeContext, checked, remove, ctx);
  const isWhole = removed < (checked.limit ?? Number.POSITIVE_INFINITY);
  const labelled = isWhole ? await labelSource(typeContext, checked.search, () => ctx.callOptions()) : undefined;
  if (labelled !== undefined) await deleteStaleLabels(typeContext, labelled.prefix, ctx);
  return removed;
}

async function changeSelected(typeContext: TaskTypeContext, checked: Checked, apply: Apply): Promise<number> {
  const { store, keys } = typeContext;
  using ctx = new OperationContext(store.clock, checked);
  const { header } = await ctx.race(store.range(rangeRequest(keys.records), ctx.callOptions()));
  return await changeBegunAt(header, typeContext, checked, apply, ctx);
}

/** @param header tells when the call began */
async function changeBegunAt(
  header: { readonly revision: number },
  typeContext: TaskTypeContext,
  { search, limit = Number.POSITIVE_INFINITY, onProgress, only }: Checked,
  apply: Apply,
  ctx: OperationContext,
): Promise<number> {
  const matcher = new Matcher(typeContext, search, ctx);
  const select = async (found: StoredTask): Promise<StoredTask | null> => {
    const task = await matcher.confirm(found);
    if (task === null || task.recordKv.createRevision > header.revision || only?.(task) === false) return null;
    // This call frees slots. A task that takes one of them was blocked when the call began.
    return search.states.includes("blocked") || (task.slot?.createRevision ?? 0) <= header.revision ? task : null;
  };
  const selectedAmong = async (batch: readonly string[]): Promise<string[]> => {
    const tasks = await Promise.all((await readTasks(typeContext, batch, false, ctx)).map(select));
    return batch.filter((id) => tasks.some((task) => task?.id === id));
  };
  let [examined, changed] = [0, 0];
  const ids: string[] = [];
  /** Leaves fewer than `atLeast` IDs. */
  const changeFound = async (atLeast: number): Promise<void> => {
    while (changed < limit && ids.length >= Math.min(atLeast, limit - changed)) {
      ctx.throwIfDone();
      let batch = ids.splice(0, TASKS_PER_CHANGE);
      // Otherwise a small limit would make the candidates that do not match take a request each.
      if (batch.length > limit - changed) batch = await selectedAmong(batch);
      while (batch.length > 0 && changed < limit) {
        changed += (await apply(batch.splice(0, limit - changed), select, ctx)).changed;
        onProgress?.({ examined, matched: changed });
      }
    }
  };
  for (const pass of passesOf(typeContext, search, ctx)) {
    if (changed >= limit) break;
    for await (const batch of pass) {
      examined += batch.examined;
      ids.push(...batch.tasks.map(({ id }) => id));
      onProgress?.({ examined, matched: changed });
      await changeFound(batch.tasks.length === 0 ? 1 : TASKS_PER_CHANGE);
      if (changed >= limit) break;
    }
    await changeFound(1);
  }
  return changed;
}

/** Tasks that may match. Each is read and tested before it is changed. */
interface Candidates {
  readonly tasks: readonly { readonly id: string }[];
  readonly examined: number;
}

type Pass = AsyncGenerator<Candidates, void, undefined>;

/** Blocked tasks come first, because they would start or fail once the tasks that they wait for are gone. */
function* passesOf(typeContext: TaskTypeContext, search: Search, ctx: OperationContext): Generator<Pass> {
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
  const retry = async (task: FailedTask): Promise<boolean> => {
    if (!includeAbandoned && (await abandoned.skips(task, ctx))) return false;
    return await resubmit(typeContext, task, call, ctx, { keepSteps }).catch((error: unknown) =>
      warnIfRefused(typeContext, error, say),
    );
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
        else if (await retry(task)) retried++;
      }
      retried += await countTrue(small.map(retry));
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
    if (retried < limit && (await retry(task))) retried++;
    onProgress?.({ examined, matched: retried });
  };
  for (const id of dependents) await retryInOrder(id);
  return retried;
}

function isSmall({ history }: FailedTask): boolean {
  return (history.chunks?.count ?? 0) <= 1 && (history.stepBytes ?? 0) <= SMALL_BYTES;
}

async function countTrue(calls: readonly Promise<boolean>[]): Promise<number> {
  return (await Promise.all(calls)).filter(Boolean).length;
}
