/** Runs every bulk action on tasks, in an order in which no task fails or runs because another has changed before it. */
import { batchesFor, TASKS_PER_BATCH } from "../../../../shared/task-order/batches.ts";
import type { Input } from "../../../server/protocol.ts";
import type { FilterFields } from "../../../server/routes/task-filter.ts";
import type { Matches } from "../../../server/routes/task-matches.ts";
import type { Loose } from "../../api.ts";
import { applyToBatches, get, NOT_ATTEMPTED, type Outcome, send } from "../../components/index.ts";
import { keepingPageOpen } from "../../leaving.ts";
import { isFinished } from "./task-state.tsx";

export type Filter = Loose<FilterFields> & { readonly type: string };
export type Match = Matches["tasks"][number] & { readonly type: string };
export type BulkChange = Loose<Omit<Input<"changeTasks">, "type" | "tasks">>;

export const SKIPS_ABANDONED = "A child is skipped if its parent has moved on.";

/**
 * Returns undefined if it was stopped.
 * @param proceeds is called after each page, with the number of examined tasks if more follow, and returns false to stop
 */
export async function findAll(
  filter: Filter,
  proceeds: (found: number, examined: number | undefined) => boolean,
): Promise<Match[] | undefined> {
  const found = new Map<string, Match>();
  for (let cursor: string | undefined, examined = 0; ;) {
    const page = await get("findTasks", { ...filter, cursor });
    for (const task of page.tasks) found.set(task.id, { ...task, type: filter.type });
    examined += page.examined;
    cursor = page.cursor ?? undefined;
    const isStopped = !proceeds(found.size, cursor === undefined ? undefined : examined);
    if (cursor === undefined) return [...found.values()];
    if (isStopped) return undefined;
  }
}

/** @param proceeds is called before each request, and returns false to stop. It must then keep returning false. */
export function changeAll<Task extends Match>(
  change: BulkChange,
  tasks: readonly Task[],
  proceeds: (outcome?: Outcome<Task>) => boolean = () => true,
): Promise<Outcome<Task>> {
  return keepingPageOpen(() => changeInBatches(change, tasks, proceeds));
}

async function changeInBatches<Task extends Match>(
  change: BulkChange,
  tasks: readonly Task[],
  proceeds: (outcome?: Outcome<Task>) => boolean,
): Promise<Outcome<Task>> {
  const { operation } = change;
  const needsOrder = operation === "remove" ? !tasks.every(({ state }) => isFinished(state)) : operation !== "wake";
  const batches = needsOrder
    ? await batchesFor(async (request) => (proceeds() ? await get("getTaskLinks", request) : []), operation, tasks)
    : inAnyOrder(tasks);
  // Later batches would overtake a failed one. Other types continue, because a role may be denied only one.
  const failedTypes = new Set<string>();
  return await applyToBatches(
    batches,
    async (batch) => {
      const type = batch[0]?.type ?? "";
      if (failedTypes.has(type)) return batch.map((item) => ({ item, ...NOT_ATTEMPTED }));
      const shown = batch.map(({ id, state, asOf }) => ({ id, state, asOf }));
      const { skipped } = await send("changeTasks", { ...change, type, tasks: shown }).catch((error: unknown) => {
        if (needsOrder) failedTypes.add(type);
        throw error;
      });
      return batch.flatMap((item) => skipped.filter(({ id }) => id === item.id).map((skip) => ({ ...skip, item })));
    },
    proceeds,
  );
}

function inAnyOrder<Task extends Match>(tasks: readonly Task[]): Task[][] {
  return [...Map.groupBy(tasks, ({ type }) => type).values()].flatMap((ofType) =>
    Array.from({ length: Math.ceil(ofType.length / TASKS_PER_BATCH) }, (_, at) =>
      ofType.slice(at * TASKS_PER_BATCH, (at + 1) * TASKS_PER_BATCH),
    ),
  );
}
