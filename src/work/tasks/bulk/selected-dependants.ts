/** Finds the selected tasks that wait for dependencies, which a cancellation has to order. */
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { hasKeys } from "../../../client/kv/list-names.ts";
import type { Search } from "../admin/listing/filter.ts";
import { labelSource } from "../admin/listing/label-index.ts";
import { scanRange } from "../admin/listing/record-scan.ts";
import { indexSource } from "../admin/listing/sources.ts";
import type { TaskReference } from "../format/task/record.ts";
import { readTasks, TASKS_PER_CHANGE } from "../store/stored-task.ts";
import { type BulkTotals, matching, type SelectedType, type Selection } from "./selection.ts";

/** Returns all of them, or at least as many of the newest as the limit allows to change. */
export async function selectedDependants(
  types: readonly SelectedType[],
  selection: Selection,
  totals: BulkTotals,
  ctx: OperationContext,
): Promise<TaskReference[]> {
  const search: Search = { ...selection.search, states: ["blocked"], stage: "blockedByDependencies" };
  const withDependants: SelectedType[] = [];
  for (const type of types) {
    const { store, keys } = type.typeContext;
    // Most types have none.
    if (await ctx.race(hasKeys(store, keys.blockedMessages, ctx.callOptions()))) withDependants.push(type);
  }
  if (Number.isFinite(totals.remaining)) return await newest(withDependants, search, totals, ctx);
  const found: TaskReference[] = [];
  for (const { typeContext } of withDependants) {
    for await (const { tasks, examined } of matching(typeContext, { ...selection, search }, ctx)) {
      for (const { id } of tasks) found.push({ type: typeContext.type, id });
      totals.add({ examined });
    }
  }
  return found;
}

/** A task is submitted after its dependencies. So of the older tasks, it reads only the keys. */
async function newest(
  types: readonly SelectedType[],
  search: Search,
  totals: BulkTotals,
  ctx: OperationContext,
): Promise<TaskReference[]> {
  const listed: { readonly type: SelectedType; readonly id: string; readonly revision: number }[] = [];
  for (const type of types) {
    const { store, keys } = type.typeContext;
    const { range, keysOnly, taskOf } =
      (await labelSource(type.typeContext, search, () => ctx.callOptions())) ??
      indexSource(keys.blockedMessages, encodeURIComponent(search.prefix));
    for await (const { kvs } of scanRange(store, range, { keysOnly }, () => ctx.callOptions())) {
      for (const kv of kvs) {
        const task = await taskOf(kv);
        if (task !== null) listed.push({ type, id: task.id, revision: kv.createRevision });
      }
    }
  }
  listed.sort((a, b) => a.revision - b.revision);
  const found: TaskReference[] = [];
  // Only their lists of dependencies tell the order of the tasks of one commit, so those stay together.
  for (let last = 0; listed.length > 0 && (found.length < totals.remaining || listed.at(-1)?.revision === last);) {
    const batch = listed.splice(-TASKS_PER_CHANGE);
    if (found.length < totals.remaining) last = batch[0]?.revision ?? 0;
    for (const [{ typeContext, select }, ofType] of Map.groupBy(batch, ({ type }) => type)) {
      const tasks = await readTasks(
        typeContext,
        ofType.map(({ id }) => id),
        false,
        ctx,
      );
      for (const task of await Promise.all(tasks.filter(({ stage }) => stage === search.stage).map(select)))
        if (task !== null) found.push({ type: typeContext.type, id: task.id });
    }
    totals.add({ examined: batch.length });
  }
  return found;
}
