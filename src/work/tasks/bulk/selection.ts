/**
 * The tasks that a bulk action changes: those that match a filter, or those of them that an operator has seen. A pass
 * finds candidates, and `Select` tests each before its write. Tasks submitted after the call began are left out.
 */

import type { CallOptions } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import type { Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { BULK, type BulkOptions, batchesOf, oneOrMore } from "../../storage/bulk.ts";
import { countTasks } from "../admin/listing/counts.ts";
import {
  isUnfinished,
  isUnindexed,
  SCAN,
  type Search,
  selectionOf,
  type TaskScanOptions,
} from "../admin/listing/filter.ts";
import { labelSource } from "../admin/listing/label-index.ts";
import { scanTasks } from "../admin/listing/list.ts";
import { Matcher } from "../admin/listing/match.ts";
import { scanRange } from "../admin/listing/record-scan.ts";
import { sourcesOf } from "../admin/listing/sources.ts";
import { STATE_OF, type StoredTask, type TaskStage, type TaskState } from "../format/stage.ts";
import { isSubmittingType, type RelayedSubmission } from "../format/task/sending-task.ts";
import { readTasks, TASKS_PER_CHANGE } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { isAsShown, type Shown, versionOf } from "./as-shown.ts";

/** Options that select the tasks for `retryFailed` and `removeFailed`. `state` and `stage` can only be `failed`. */
export interface FailedTasksOptions extends CallOptions, TaskScanOptions {
  /** Maximum number of tasks; default: all. */
  readonly limit?: number;
}

export interface Selection extends Pick<BulkOptions, "limit">, Pick<TaskScanOptions, "onProgress"> {
  readonly search: Search;
  /** Only the tasks that have not changed since this revision. */
  readonly asOf?: number | undefined;
  /** Only the tasks with these IDs, if they are still as shown. At most `TASKS_PER_CHANGE`, of one type. */
  readonly shown?: ReadonlyMap<string, Shown> | undefined;
  /** Gets the error of each task that refuses, in place of a warning. It rethrows one that must end the call. */
  readonly onRefused?: ((id: string, error: unknown) => void) | undefined;
  /** Leaves the unfinished relays of `tx.submit`, which `withdrawRelays` selects by the tasks that they would submit. */
  readonly skipsRelays?: boolean;
  /** Leaves the relays that would submit a task with `isCleanupWork`. */
  readonly sparesCleanupRelays?: boolean;
  /** A further test, whose result may change only with the task's record and stage. */
  readonly only?: (typeContext: TaskTypeContext, task: StoredTask) => Promise<boolean>;
  /** Gets the outcome of a relay that is withdrawn after it has made its submission, which deletes its receipt. */
  readonly onReceipt?: (relayType: string, outcome: RelayedSubmission) => void;
}

export function specFor(...states: readonly TaskState[]): Spec<BulkOptions & TaskScanOptions> {
  const stages = Object.keys(STATE_OF).filter((stage) => states.includes(STATE_OF[stage as TaskStage]));
  return { ...BULK, ...SCAN, state: oneOrMore(...states), stage: is.oneOf(...stages) };
}

/** Returns the task with further conditions for its write, or null to leave it. */
export type Select = (task: StoredTask) => Promise<StoredTask | null>;

/** @param begunAt the revision at which the call began */
export function selectorOf(
  typeContext: TaskTypeContext,
  { search, asOf = Number.POSITIVE_INFINITY, shown, skipsRelays = false, only }: Selection,
  begunAt: number,
  ctx: OperationContext,
): Select {
  const matcher = new Matcher(typeContext, search, ctx);
  const isNamed = ({ id }: StoredTask): boolean => id.startsWith(search.prefix) && shown?.has(id) !== false;
  return async (found) => {
    if (skipsRelays && found.record.state === "open" && isSubmittingType(typeContext.type)) return null;
    if (!isNamed(found) || (only !== undefined && !(await only(typeContext, found)))) return null;
    const task = await matcher.confirm(found);
    if (task === null) return null;
    const [version, seen] = [versionOf(task), shown?.get(task.id)];
    if (version.createdAt > begunAt || version.changedAt > asOf || (seen && !isAsShown(version, seen))) return null;
    // This call frees slots. A task that takes one of them was blocked when the call began.
    return search.states.includes("blocked") || (task.slot?.createRevision ?? 0) <= begunAt ? task : null;
  };
}

/** The running totals of one call. */
export class BulkTotals {
  changed = 0;
  #examined = 0;
  readonly #selection: Selection;

  constructor(selection: Selection) {
    this.#selection = selection;
  }

  /** How many more tasks may be changed. */
  get remaining(): number {
    return (this.#selection.limit ?? Number.POSITIVE_INFINITY) - this.changed;
  }

  /** Reports the new totals to `onProgress`. */
  add({ examined = 0, changed = 0 }: { readonly examined?: number; readonly changed?: number }): void {
    this.#examined += examined;
    this.changed += changed;
    this.#selection.onProgress?.({ examined: this.#examined, matched: this.changed });
  }
}

export interface SelectedType {
  readonly typeContext: TaskTypeContext;
  readonly select: Select;
}

/** @param apply changes those of the tasks that `select` accepts, and adds them to `totals` */
export async function changeCandidates(
  { typeContext, select }: SelectedType,
  passes: Iterable<Pass>,
  apply: (ids: readonly string[]) => Promise<void>,
  totals: BulkTotals,
  ctx: OperationContext,
): Promise<void> {
  const selectedAmong = async (batch: readonly string[]): Promise<string[]> => {
    const tasks = await Promise.all((await readTasks(typeContext, batch, false, ctx)).map(select));
    return batch.filter((id) => tasks.some((task) => task?.id === id));
  };
  const ids: string[] = [];
  /** Leaves fewer than `atLeast` IDs. */
  const changeFound = async (atLeast: number): Promise<void> => {
    while (totals.remaining > 0 && ids.length >= Math.min(atLeast, totals.remaining)) {
      ctx.throwIfDone();
      let batch = ids.splice(0, TASKS_PER_CHANGE);
      // Otherwise a small limit would make the candidates that do not match take a request each.
      if (batch.length > totals.remaining) batch = await selectedAmong(batch);
      while (batch.length > 0 && totals.remaining > 0) await apply(batch.splice(0, totals.remaining));
    }
  };
  for (const pass of passes) {
    if (totals.remaining <= 0) break;
    for await (const { tasks, examined } of pass) {
      ids.push(...tasks.map(({ id }) => id));
      totals.add({ examined });
      await changeFound(tasks.length === 0 ? 1 : TASKS_PER_CHANGE);
      if (totals.remaining <= 0) break;
    }
    await changeFound(1);
  }
}

/** Tasks that may match. Each is read and tested before it is changed. */
interface Candidates {
  readonly tasks: readonly { readonly id: string }[];
  readonly examined: number;
}

export type Pass = AsyncIterable<Candidates> | Iterable<Candidates>;

/** The first pass is that of the blocked tasks, if any are selected. They would start or fail once the others are gone. */
export function* passesOf(typeContext: TaskTypeContext, selection: Selection, ctx: OperationContext): Generator<Pass> {
  const { search, shown } = selection;
  const { states, stage, prefix } = search;
  const inStates = (...some: readonly TaskState[]): Selection => ({ search: { ...search, states: some }, shown });
  const scan = (...some: readonly TaskState[]): Pass => matching(typeContext, inStates(...some), ctx);
  const paged = (state: TaskState): Pass => pages(typeContext, inStates(state), ctx);
  async function* amongDone(state: TaskState): AsyncGenerator<Candidates> {
    if ((await countTasks(typeContext, ctx.callOptions())).counts.done > 0) yield* scan(state);
  }
  if (isUnindexed(search) || (shown ?? stage ?? search.labels) !== undefined) {
    if (states.length > 1 && states.includes("blocked")) yield scan("blocked");
    yield shown === undefined ? scan(...states) : pages(typeContext, selection, ctx);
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

/** Yields only tasks that are in the search's states and stage. */
export async function* matching(
  typeContext: TaskTypeContext,
  { search, shown }: Selection,
  ctx: OperationContext,
): AsyncGenerator<Candidates> {
  if (shown === undefined) return yield* scanTasks(typeContext, search, ctx);
  const found = await readTasks(typeContext, [...shown.keys()], false, ctx);
  const tasks = found.filter(({ state, stage }) => search.states.includes(state) && stage === (search.stage ?? stage));
  yield { tasks, examined: shown.size };
}

/** Lists the shown IDs, or those in the smallest index, or else those in one state's messages. It also applies the prefix. */
export async function* pages(
  typeContext: TaskTypeContext,
  { search, shown }: Selection,
  ctx: OperationContext,
): AsyncGenerator<Candidates> {
  if (shown !== undefined) return yield { tasks: Array.from(shown.keys(), (id) => ({ id })), examined: shown.size };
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
