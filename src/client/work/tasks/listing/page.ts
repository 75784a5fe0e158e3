/** Lists tasks in pages. Each call reads a bounded number of keys, however many tasks exist. */

import { badValue, checkOptions, nullable, type Spec } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import type { CallOptions } from "../../../connection/store.ts";
import { OperationContext } from "../../../context/operation-context.ts";
import type { TaskStage, TaskState } from "../state/stage.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { countTasks } from "./counts.ts";
import { selectionOf, summarize, type TaskSummary, taskStage, taskState } from "./list.ts";
import { MAX_EXAMINED, newestTasks, type PageQuery } from "./newest.ts";
import { type TaskPageEntry, withDetails } from "./page-details.ts";
import { scanRange } from "./record-scan.ts";
import { sourcesOf } from "./sources.ts";

/** Options of `TaskType.page`. */
export interface TaskPageOptions extends CallOptions {
  readonly state?: TaskState;
  readonly stage?: TaskStage;
  /** Only tasks whose ID starts with this. */
  readonly prefix?: string;
  /** Maximum number of tasks, 1 to 500; default 50. */
  readonly limit?: number;
  /** The cursor of the previous page with the same `state`, `prefix` and `order`. */
  readonly cursor?: string | null;
  /**
   * "newest" starts with the tasks that entered `state` last, or were submitted last; see `TaskPage.sortedBy`. Default:
   * the order in which they are stored. Unfinished tasks selected by `prefix` are ordered by submission.
   */
  readonly order?: "newest";
  /** Adds each task's times and input. A large input is omitted. */
  readonly details?: boolean;
}

/** A page of tasks. It can be short or empty although more pages follow. */
export interface TaskPage {
  readonly tasks: readonly TaskPageEntry[];
  /** Null on the last page. */
  readonly cursor: string | null;
  /**
   * Set with `order: "newest"`. "id" means that there were too many tasks to sort by time. They are then in descending
   * ID order, which for generated IDs is newest submission first. The store sorts at most 25,000 tasks by time, and
   * done tasks only among at most 4,000 others.
   */
  readonly sortedBy?: "time" | "id";
}

const PAGE: Spec<TaskPageOptions> = {
  ...is.CALL,
  state: taskState,
  stage: taskStage,
  prefix: is.text,
  limit: is.integer(1, 500),
  cursor: nullable(is.matching(/^[!-~]+$/, "the cursor of the previous page")),
  order: is.oneOf("newest"),
  details: is.boolean,
};

/** Small enough for a response of large messages or records to stay under 4 MiB. */
const KEYS_PER_READ = 50;

export async function pageOfTasks(typeContext: TaskTypeContext, options?: TaskPageOptions): Promise<TaskPage> {
  const checked = checkOptions("tasks.page", options, PAGE);
  const { state, stage, prefix = "", limit = 50, cursor = null, order, details = false, ...call } = checked;
  using ctx = new OperationContext(typeContext.store.clock, call);
  const query = {
    selection: selectionOf("tasks.page", state, stage),
    idPrefix: encodeURIComponent(prefix),
    limit,
    cursor,
  };
  const countOthers = async (maxCount: number): Promise<number> => {
    const { done: _, ...others } = (await countTasks(typeContext, ctx.callOptions(), maxCount)).counts;
    return Object.values(others).reduce((sum, count) => sum + count);
  };
  const page =
    order === "newest"
      ? await ctx.race(newestTasks(typeContext, query, countOthers, () => ctx.callOptions()))
      : await inStoredOrder(typeContext, query, ctx);
  return details ? { ...page, tasks: await withDetails(typeContext, page.tasks, ctx) } : page;
}

async function inStoredOrder(
  typeContext: TaskTypeContext,
  { selection, idPrefix, limit, cursor }: PageQuery,
  ctx: OperationContext,
): Promise<TaskPage> {
  const { store, layout } = typeContext;
  const sources = sourcesOf(typeContext, selection, idPrefix, () => ctx.callOptions());
  let last = `${layout.prefix}${cursor ?? ""}`;
  const first = cursor === null ? 0 : sources.findIndex((source) => last.startsWith(source.prefix));
  if (first < 0) throw badValue(cursor, "tasks.page", "cursor", "use a cursor with the state and prefix of its page");
  const tasks = new Map<string, TaskSummary>();
  const page = (isLast: boolean): TaskPage => ({
    tasks: [...tasks.values()],
    cursor: isLast ? null : last.slice(layout.prefix.length),
  });
  let examined = 0;
  for (const { prefix, range: whole, keysOnly, taskOf } of sources.slice(first)) {
    const range = last.startsWith(prefix) && last >= whole.key ? { ...whole, key: `${last}\0` } : whole;
    const scan = { state: selection === "done" ? selection : undefined, keysOnly, maxPage: KEYS_PER_READ };
    for await (const { kvs } of scanRange(store, range, scan, () => ctx.callOptions())) {
      if (tasks.size === limit && kvs.length > 0) return page(false);
      const listed = await Promise.all(kvs.map(async (kv) => await taskOf(kv)));
      const summaries = await summarize(
        typeContext,
        listed.filter((task) => task !== null),
        selection,
        ctx.callOptions(),
      );
      for (const [at, { key }] of kvs.entries()) {
        if (tasks.size === limit || examined++ === MAX_EXAMINED) return page(false);
        last = key;
        const summary = summaries.find(({ id }) => id === listed[at]?.id);
        if (summary !== undefined) tasks.set(summary.id, summary);
      }
    }
  }
  return page(true);
}
