/** Counts the tasks that match a filter, by stage. It reads a page of them, and only for a longer list a page of each state. */

import { STATES, type TaskFilter } from "../../tasks/admin/listing/filter.ts";
import { pageOfTasks, type TaskPage, type TaskPageOptions } from "../../tasks/admin/listing/page.ts";
import { STATE_OF, type TaskStage, type TaskState } from "../../tasks/format/stage.ts";
import type { Operator } from "../operator.ts";

export interface FilteredCounts {
  readonly states: Readonly<Record<TaskState, number>>;
  readonly stages: Readonly<Record<TaskStage, number>>;
  /** The states that may have more matches, in any of their stages. */
  readonly lowerBounds: readonly TaskState[];
}

const LIMIT = 250;

/** Like `TaskType.page`, but it reads no submission times, which are stored beside the inputs. */
export function pageToCount(type: string, options: TaskPageOptions, { q, call }: Operator): Promise<TaskPage> {
  return pageOfTasks(q.tasks.type(type).childType.typeContext, { ...options, ...call }, false);
}

export async function countFiltered(
  type: string,
  filter: Omit<TaskFilter, "state" | "stage">,
  operator: Operator,
): Promise<FilteredCounts> {
  const read = (options: Pick<TaskFilter, "state">): Promise<TaskPage> =>
    pageToCount(type, { ...filter, ...options, limit: LIMIT, order: "newest" }, operator);
  const all = await read({});
  const pages = all.cursor === null ? [all] : await Promise.all(STATES.map((state) => read({ state })));
  const tasks = pages.flatMap((page) => page.tasks);
  const countBy = <Name extends string>(field: "state" | "stage", names: readonly Name[]): Record<Name, number> =>
    Object.fromEntries(names.map((name) => [name, tasks.filter((task) => task[field] === name).length])) as Record<
      Name,
      number
    >;
  return {
    states: countBy("state", STATES),
    stages: countBy("stage", Object.keys(STATE_OF) as TaskStage[]),
    lowerBounds: STATES.filter((_, at) => typeof pages[at]?.cursor === "string"),
  };
}
