/** Cancels, retries or deletes the tasks that match a filter, a page at a time. Tasks submitted after the call began are kept. */

import { checkOptions, type Rule, required, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { CallOptions } from "../../connection/store.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { rangeRequest } from "../../kv/requests.ts";
import { BULK, type BulkOptions, oneOrMore } from "../bulk.ts";
import { cancelTasks } from "./changes/cancel.ts";
import { removal } from "./changes/remove.ts";
import { type FailedTask, readFailed, resubmit } from "./changes/retry.ts";
import { countTasks } from "./listing/counts.ts";
import { listTasks } from "./listing/list.ts";
import { pageOfTasks, type TaskPage } from "./listing/page.ts";
import type { StoredTask, TaskState } from "./state/stage.ts";
import { changeTasks, TASKS_PER_CHANGE } from "./store/stored-task.ts";
import type { TaskTypeContext } from "./store/type-context.ts";

/** Options of `TaskType.cancelAll`. */
export interface CancelAllOptions extends BulkOptions {
  /** Only tasks in these states; default: `blocked` and `waiting`. */
  readonly state?: "blocked" | "waiting" | "running" | readonly ("blocked" | "waiting" | "running")[];
  /** Only tasks whose ID starts with this; default: all. */
  readonly prefix?: string;
}

/** Options of `TaskType.purge`. */
export interface TaskPurgeOptions extends BulkOptions {
  /** The states of the tasks to delete. */
  readonly state: Exclude<TaskState, "running"> | readonly Exclude<TaskState, "running">[];
  /** Only tasks whose ID starts with this; default: all. */
  readonly prefix?: string;
}

const CANCEL_ALL: Spec<CancelAllOptions> = {
  ...BULK,
  prefix: is.text,
  state: oneOrMore("blocked", "waiting", "running"),
};
const purgeable: Rule = oneOrMore("blocked", "waiting", "done", "failed", "cancelled");
const PURGE: Spec<TaskPurgeOptions> = { ...BULK, prefix: is.text, state: required(purgeable) };

/** The order in which tasks normally advance, so that a task that advances during the call is still found. */
const STATES: readonly TaskState[] = ["blocked", "waiting", "running", "done", "cancelled", "failed"];
const PAGE_SIZE = 500;

interface Filter extends BulkOptions {
  readonly state: TaskState | readonly TaskState[];
  readonly prefix?: string;
}

type Apply = (
  ids: readonly string[],
  isSelected: (task: StoredTask) => boolean,
  ctx: OperationContext,
) => Promise<{ readonly changed: number }>;

export async function cancelAll(typeContext: TaskTypeContext, options?: CancelAllOptions): Promise<number> {
  const filter: Filter = { state: ["blocked", "waiting"], ...checkOptions("tasks.cancelAll", options, CANCEL_ALL) };
  // A running task whose cancellation was already requested is not counted again.
  const isPending = ({ state, cancellation }: StoredTask): boolean => state === "running" && cancellation !== undefined;
  return await changeSelected(typeContext, filter, (ids, isSelected, ctx) =>
    cancelTasks(typeContext, ids, (task) => isSelected(task) && !isPending(task), ctx),
  );
}

export async function purgeTasks(typeContext: TaskTypeContext, options: TaskPurgeOptions): Promise<number> {
  return await changeSelected(typeContext, checkOptions("tasks.purge", options, PURGE), (ids, isSelected, ctx) =>
    changeTasks(typeContext, ids, (task) => (isSelected(task) ? removal(typeContext, task, ctx) : null), ctx),
  );
}

async function changeSelected(typeContext: TaskTypeContext, filter: Filter, apply: Apply): Promise<number> {
  const { store, keys } = typeContext;
  const { state, prefix = "", limit = Number.POSITIVE_INFINITY, ...call } = filter;
  const states = STATES.filter((each) => [state].flat().includes(each));
  using ctx = new OperationContext(store.clock, call);
  const { header } = await ctx.race(store.range(rangeRequest(keys.records), ctx.callOptions()));
  const isSelected = ({ state: found, recordKv, slot }: StoredTask): boolean =>
    states.includes(found) &&
    recordKv.createRevision <= header.revision &&
    // This call frees slots. A task that takes one of them was blocked when the call began.
    (states.includes("blocked") || (slot?.createRevision ?? 0) <= header.revision);
  let changed = 0;
  const changeIn = async (each: TaskState): Promise<void> => {
    for await (const ids of idsIn(typeContext, { state: each, prefix, limit }, ctx)) {
      while (ids.length > 0) {
        changed += (await apply(ids.splice(0, Math.min(TASKS_PER_CHANGE, limit - changed)), isSelected, ctx)).changed;
        if (changed >= limit) return;
      }
    }
  };
  // A delayed task with a limit key becomes blocked when it is due, so one pass can miss it.
  const again = states.includes("blocked") && states.includes("waiting") ? (["blocked", "waiting"] as const) : [];
  for (const each of [...states, ...again]) if (changed < limit) await changeIn(each);
  return changed;
}

/** Yields pages of task IDs from the cheapest source. The caller must change each page before it asks for the next. */
async function* idsIn(
  typeContext: TaskTypeContext,
  { state, prefix, limit }: { readonly state: TaskState; readonly prefix: string; readonly limit: number },
  ctx: OperationContext,
): AsyncGenerator<string[], void, undefined> {
  const size = Math.min(limit, PAGE_SIZE);
  const isIndexed = state === "failed" || state === "cancelled";
  if (isIndexed || (state !== "done" && prefix === "")) {
    let cursor: string | null = null;
    do {
      const page: TaskPage = await pageOfTasks(typeContext, {
        ...ctx.callOptions(),
        state,
        prefix,
        cursor,
        limit: size,
      });
      yield page.tasks.map(({ id }) => id);
      cursor = page.cursor;
    } while (cursor !== null);
    if (!isIndexed) return;
  }
  // The index lacks the tasks that the first release finished, which are counted as done.
  if ((isIndexed || state === "done") && (await countTasks(typeContext, ctx.callOptions())).counts.done === 0) return;
  const ids: string[] = [];
  for await (const { id } of listTasks(typeContext, { ...ctx.callOptions(), state, prefix })) {
    if (ids.push(id) === size) yield ids.splice(0);
  }
  yield ids;
}

/** Options that select the tasks for `retryFailed` and `removeFailed`. */
export interface FailedTasksOptions extends CallOptions {
  /** Only tasks whose ID starts with this; default: all. */
  readonly prefix?: string;
  /** Maximum number of tasks; default: all. */
  readonly limit?: number;
}

const FAILED: Spec<FailedTasksOptions> = { ...BULK, prefix: is.text };
const BATCH = 64;
const SMALL_BYTES = 256 << 10;

/**
 * Retries the selected failed tasks and returns their number. Makes one pass in ID order, so a task that fails again is
 * not retried twice.
 */
export async function retryFailed(typeContext: TaskTypeContext, options?: FailedTasksOptions): Promise<number> {
  const { prefix = "", limit = Number.POSITIVE_INFINITY, ...call } = checkOptions("tasks.retryFailed", options, FAILED);
  using ctx = new OperationContext(typeContext.store.clock, call);
  const dependents = new Set<string>();
  let retried = 0;
  let cursor: string | null = null;
  while (retried < limit) {
    const size = Math.min(BATCH, limit - retried);
    const page = await pageOfTasks(typeContext, { ...ctx.callOptions(), state: "failed", prefix, cursor, limit: size });
    const small: FailedTask[] = [];
    for (const task of await Promise.all(page.tasks.map(({ id }) => readFailed(typeContext, id, ctx)))) {
      if (typeof task === "string") continue;
      if (task.history.after?.some(({ type }) => type === typeContext.type)) dependents.add(task.id);
      else if ((task.history.chunks?.count ?? 0) <= 1 && (task.history.stepBytes ?? 0) <= SMALL_BYTES) small.push(task);
      // Tasks with large inputs or steps are resubmitted one at a time, to bound memory use.
      else if (await resubmit(typeContext, task, call, ctx)) retried++;
    }
    retried += await countTrue(small.map((task) => resubmit(typeContext, task, call, ctx)));
    cursor = page.cursor;
    if (cursor === null) break;
  }
  // Retry dependencies first. A task that is retried before its failed dependency would fail again at once.
  const retryInOrder = async (id: string): Promise<void> => {
    if (retried === limit || !dependents.delete(id)) return;
    const task = await readFailed(typeContext, id, ctx);
    if (typeof task === "string") return;
    for (const dependency of task.history.after ?? []) {
      if (dependency.type === typeContext.type) await retryInOrder(dependency.id);
    }
    if (retried < limit && (await resubmit(typeContext, task, call, ctx))) retried++;
  };
  for (const id of dependents) await retryInOrder(id);
  return retried;
}

/** Deletes the selected failed tasks and returns their number. */
export async function removeFailed(typeContext: TaskTypeContext, options?: FailedTasksOptions): Promise<number> {
  return await purgeTasks(typeContext, { ...checkOptions("tasks.removeFailed", options, FAILED), state: "failed" });
}

async function countTrue(calls: readonly Promise<boolean>[]): Promise<number> {
  return (await Promise.all(calls)).filter(Boolean).length;
}
