/** Cancels or deletes the tasks that match a filter, a page at a time. Tasks submitted after the call began are kept. */
import { checkOptions, type Rule, required, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { rangeRequest } from "../../kv/requests.ts";
import { BULK, type BulkOptions, oneOrMore } from "../bulk.ts";
import { cancelTasks } from "./changes/cancel.ts";
import { removeOps } from "./changes/remove.ts";
import { listTasks, type TaskState } from "./listing/list.ts";
import { countTasks, pageOfTasks, type TaskPage } from "./listing/page.ts";
import { changeTasks, type StoredTask, TASKS_PER_CHANGE } from "./store/stored-task.ts";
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
    changeTasks(typeContext, ids, (task) => (isSelected(task) ? removeOps(typeContext, task, ctx) : null), ctx),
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
