/** Deletes the selected tasks, in one type or in several, together with the messages of `tx.send` to them. */

import type { CallOptions } from "../../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import { rangeRequest } from "../../../client/kv/requests.ts";
import { badValue } from "../../../shared/arguments/check.ts";
import type { BulkOptions } from "../../storage/bulk.ts";
import { removeNotices } from "../admin/changes/ending-notices.ts";
import { removal, removeMessagesTo, warnOfKeptMessages } from "../admin/changes/remove.ts";
import { checkFilter, STATES, type TaskScanOptions } from "../admin/listing/filter.ts";
import { labelSource } from "../admin/listing/label-index.ts";
import type { TaskState } from "../format/stage.ts";
import { deleteStaleLabels } from "../legacy/stale-labels.ts";
import { changeTasks, type TaskChange } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import {
  type BulkTotals,
  changeCandidates,
  type FailedTasksOptions,
  passesOf,
  type SelectedType,
  type Selection,
  selectorOf,
  specFor,
} from "./selection.ts";
import { type Scope, startBulk } from "./start.ts";

/** Options of `TaskType.purge`. */
export interface TaskPurgeOptions extends BulkOptions, Omit<TaskScanOptions, "state"> {
  /** The states of the tasks to delete. It can be left out if `stage` is given. */
  readonly state: Exclude<TaskState, "running"> | readonly Exclude<TaskState, "running">[];
}

export function checkPurge({ store }: Scope, options: Partial<TaskPurgeOptions>): Selection & CallOptions {
  const spec = specFor("blocked", "waiting", "done", "failed", "cancelled");
  const checked = checkFilter("tasks.purge", options, spec, store.clock.wallClock(), []);
  if (checked.search.states.length === 0) {
    const remedy = 'give "blocked" or "waiting" or "done" or "failed" or "cancelled", or give a stage';
    throw badValue(undefined, "tasks.purge", "state", remedy);
  }
  return checked;
}

export async function removeFailed(typeContext: TaskTypeContext, options?: FailedTasksOptions): Promise<number> {
  const now = typeContext.store.clock.wallClock();
  const checked = checkFilter("tasks.removeFailed", options, specFor("failed"), now, ["failed"]);
  return await removeAll(typeContext, checked);
}

/** @param isPurge also drops the notices of followers that have yet to be submitted */
export async function removeAll(scope: Scope, checked: Selection & CallOptions, isPurge = false): Promise<number> {
  using ctx = new OperationContext(scope.store.clock, checked);
  const { types, candidates, totals } = await startBulk("remove", scope, checked, ctx);
  const removed = await removeSelected(candidates, checked, ctx, totals);
  if (isPurge) await removeNotices(types, checked, ctx);
  return removed;
}

interface RemovedType extends SelectedType {
  readonly begunAt: number;
  /** Whether the type has ever had a message of `tx.send`. */
  readonly hasMessages: boolean;
}

/** Returns the number of deleted tasks. */
async function removeSelected(
  typeContexts: readonly TaskTypeContext[],
  selection: Selection,
  ctx: OperationContext,
  totals: BulkTotals,
): Promise<number> {
  const { search, shown } = selection;
  const types: RemovedType[] = [];
  for (const typeContext of typeContexts) {
    const { store, keys } = typeContext;
    const { header, kvs } = await ctx.race(store.range(rangeRequest(keys.sendingMarker), ctx.callOptions()));
    const select = selectorOf(typeContext, selection, header.revision, ctx);
    types.push({ typeContext, select, begunAt: header.revision, hasMessages: kvs.length > 0 });
  }
  const removePage = async (type: RemovedType, ids: readonly string[]): Promise<void> => {
    const { typeContext, select, begunAt, hasMessages } = type;
    const selected = new Set<string>();
    const remove = (isStoreFull: boolean): ReturnType<typeof changeTasks> => {
      const change: TaskChange = async (found) => {
        const task = found.state === "running" ? null : await select(found);
        if (task !== null) selected.add(task.id);
        return task && (await removal(typeContext, task, ctx, isStoreFull));
      };
      return changeTasks(typeContext, ids, change, ctx);
    };
    const { changed } = await remove(false).catch((error: unknown) => {
      if (!hasCode(error, "NO_SPACE")) throw error;
      return remove(true);
    });
    if (hasMessages) {
      await removeMessagesTo(typeContext, [...selected], begunAt, ctx).catch((error: unknown) => {
        // A filter may stand for an erasure, which must not seem complete.
        if (shown === undefined) throw error;
        warnOfKeptMessages(typeContext, error);
      });
    }
    totals.add({ changed });
  };
  // The blocked tasks of all types go first.
  const firstPasses = search.states.includes("blocked") ? 1 : 0;
  for (const slice of [[0, firstPasses], [firstPasses]]) {
    for (const type of types) {
      const passes = [...passesOf(type.typeContext, selection, ctx)].slice(...slice);
      await changeCandidates(type, passes, (ids) => removePage(type, ids), totals, ctx);
    }
  }
  for (const typeContext of totals.remaining > 0 && shown === undefined ? typeContexts : []) {
    // Without a state, the smallest index is a label's.
    const anyState = { ...search, states: STATES, stage: undefined };
    const labelled = await labelSource(typeContext, anyState, () => ctx.callOptions());
    if (labelled !== undefined) await deleteStaleLabels(typeContext, labelled.prefix, ctx);
  }
  return totals.changed;
}
