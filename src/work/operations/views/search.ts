/** Finds tasks by their labels or ID, in all types that the user may read. */

import { OperationContext } from "../../../client/context/operation-context.ts";
import { listNames, readableNames } from "../../../client/kv/list-names.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { byteStringOfText } from "../../../shared/wire/byte-string.ts";
import type { TaskPageEntry } from "../../tasks/admin/listing/page-details.ts";
import type { TaskLabels } from "../../tasks/format/task/labels.ts";
import { tasksToShow } from "../encryption.ts";
import type { Operator } from "../operator.ts";
import { mapBatched } from "./names.ts";

/** How many types each request examines. */
const SEARCH_TYPES = 100;

interface FoundTasks {
  readonly tasks: readonly TaskPageEntry[];
  readonly cursor: string | null;
}

/** The cursor is a type, two slashes, which no name contains, and the cursor within that type. */
export async function findByLabels(
  labels: TaskLabels,
  cursor: string | undefined,
  limit: number,
  operator: Operator,
): Promise<FoundTasks> {
  const { q, call } = operator;
  const [, first, within] = /^(.*?)\/\/(.*)$/s.exec(cursor ?? "//") ?? [];
  if (first === undefined) throw invalidArgument("listTasks: cursor is not that of a search by labels: leave it out");
  using ctx = new OperationContext(q.store.clock, call);
  const tasks: TaskPageEntry[] = [];
  let examined = 0;
  for await (const type of readableNames(q.store, "task", ctx)) {
    if (first !== "" && byteStringOfText(`${type}//`) < byteStringOfText(`${first}//`)) continue;
    if (tasks.length === limit || examined++ === SEARCH_TYPES) return { tasks, cursor: `${type}//` };
    const from = (type === first && within) || null;
    const options = { ...call, labels, cursor: from, limit: limit - tasks.length, details: true };
    const page = await tasksToShow(operator).type(type).page(options);
    tasks.push(...page.tasks);
    if (page.cursor !== null) return { tasks, cursor: `${type}//${page.cursor}` };
  }
  return { tasks, cursor: null };
}

/** The cursor is the last type that was examined. */
export async function findById(id: string, after: string | undefined, operator: Operator): Promise<FoundTasks> {
  const { q, call } = operator;
  const types: string[] = [];
  for await (const name of listNames(q.store, "task", call, after)) if (types.push(name) > SEARCH_TYPES) break;
  const found = await mapBatched(types.slice(0, SEARCH_TYPES), async (type) => {
    // An ID sorts before all others that start with it.
    const { tasks } = await tasksToShow(operator)
      .type(type)
      .page({ ...call, prefix: id, limit: 1, details: true });
    return tasks.filter((task) => task.id === id);
  });
  const cursor = types.length > SEARCH_TYPES ? (types.at(-2) ?? null) : null;
  return { tasks: found.flat(), cursor };
}
