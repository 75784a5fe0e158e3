/** Lists tasks in pages. Each call reads a bounded number of keys, however many tasks exist. */

import type { CallOptions } from "../../../../client/connection/store.ts";
import { OperationContext } from "../../../../client/context/operation-context.ts";
import { badValue, nullable, type Spec } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { countTasks } from "./counts.ts";
import { checkFilter, FILTER, isUnindexed, selectionOf, type TaskFilter } from "./filter.ts";
import { labelSource } from "./label-index.ts";
import { summarize, type TaskSummary } from "./list.ts";
import { Matcher } from "./match.ts";
import { MAX_EXAMINED, newestTasks, type PageQuery } from "./newest.ts";
import { type TaskPageEntry, withDetails } from "./page-details.ts";
import { scanRange } from "./record-scan.ts";
import { sourcesOf } from "./sources.ts";
import { readSubmittedAt, withSubmissionTimes } from "./submission-times.ts";

/** Options of `TaskType.page`. */
export interface TaskPageOptions extends CallOptions, TaskFilter {
  /** Maximum number of tasks, 1 to 500; default 50. */
  readonly limit?: number;
  /** The cursor of the previous page with the same filter and `order`. */
  readonly cursor?: string | null;
  /**
   * "newest" starts with the tasks that entered `state` last, or were submitted last; see `TaskPage.sortedBy`. Default:
   * the order in which they are stored. Unfinished tasks selected by `prefix` or `labels` are ordered by submission.
   */
  readonly order?: "newest";
  /** Adds each task's input, worker, and due and start times. A large input is omitted. */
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
  /** How many tasks were examined for this page. */
  readonly examined: number;
  /** With a filter by key, time or step: when the last task that was examined was submitted. */
  readonly reached?: number;
}

const PAGE: Spec<TaskPageOptions> = {
  ...is.CALL,
  ...FILTER,
  limit: is.integer(1, 500),
  cursor: nullable(is.matching(/^[!-~]+$/, "the cursor of the previous page")),
  order: is.oneOf("newest"),
  details: is.boolean,
};

/** Small enough for a response of large messages or records to stay under 4 MiB. */
const KEYS_PER_READ = 50;
/** How many tasks a page examines for a filter that can take several requests for each. */
const MAX_SEARCHED = 250;

/** @param withTimes whether to read the `submittedAt` of unfinished tasks, which transfers their inputs */
export async function pageOfTasks(
  typeContext: TaskTypeContext,
  options?: TaskPageOptions,
  withTimes = true,
): Promise<TaskPage> {
  const checked = checkFilter("tasks.page", options, PAGE, typeContext.store.clock.wallClock());
  const { search, limit = 50, cursor = null, order, details = false, ...call } = checked;
  using ctx = new OperationContext(typeContext.store.clock, call);
  const examined: string[] = [];
  const lastKey = `${typeContext.layout.prefix}${cursor ?? ""}`;
  // A blocked task's place in time differs between the indexes, and each page can choose another.
  const indexed =
    order === "newest" && search.stage === "blockedByDependencies" ? { ...search, stage: undefined } : search;
  const labelled = await labelSource(typeContext, indexed, () => ctx.callOptions(), lastKey);
  const query: PageQuery = {
    labelled: labelled && order === "newest" ? { ...labelled, keysOnly: true } : labelled,
    selection: selectionOf(search),
    idPrefix: encodeURIComponent(search.prefix),
    limit,
    cursor,
    matcher: new Matcher(typeContext, search, ctx),
    maxExamined: isUnindexed(search) ? MAX_SEARCHED : MAX_EXAMINED,
    onExamined: (id) => id !== undefined && examined.push(id),
  };
  const countOthers = async (maxCount: number): Promise<number> => {
    const { done: _, ...others } = (await countTasks(typeContext, ctx.callOptions(), maxCount)).counts;
    return Object.values(others).reduce((sum, count) => sum + count);
  };
  const page =
    order === "newest"
      ? await ctx.race(newestTasks(typeContext, query, countOthers, () => ctx.callOptions()))
      : await inStoredOrder(typeContext, query, ctx);
  let { tasks } = page;
  if (details) tasks = await withDetails(typeContext, tasks, ctx);
  else if (withTimes) tasks = await withSubmissionTimes(typeContext, tasks, ctx.callOptions());
  const last = isUnindexed(search) ? examined.at(-1) : undefined;
  const reached = last === undefined ? undefined : await readSubmittedAt(typeContext, last, ctx);
  return { ...page, tasks, examined: examined.length, ...(reached !== undefined && { reached }) };
}

async function inStoredOrder(
  typeContext: TaskTypeContext,
  { labelled, selection, idPrefix, limit, cursor, matcher, maxExamined, onExamined }: PageQuery,
  ctx: OperationContext,
): Promise<Pick<TaskPage, "tasks" | "cursor">> {
  const { store, layout } = typeContext;
  const sources = labelled ? [labelled] : sourcesOf(typeContext, selection, idPrefix, () => ctx.callOptions());
  let last = `${layout.prefix}${cursor ?? ""}`;
  const first = cursor === null ? 0 : sources.findIndex((source) => last.startsWith(source.prefix));
  if (first < 0) throw badValue(cursor, "tasks.page", "cursor", "use a cursor with the state and prefix of its page");
  const tasks = new Map<string, TaskSummary>();
  const page = (isLast: boolean): Pick<TaskPage, "tasks" | "cursor"> => ({
    tasks: [...tasks.values()],
    cursor: isLast ? null : last.slice(layout.prefix.length),
  });
  let examined = 0;
  for (const { prefix, range: whole, keysOnly, taskOf } of sources.slice(first)) {
    const range = last.startsWith(prefix) && last >= whole.key ? { ...whole, key: `${last}\0` } : whole;
    const scan = { state: selection === "done" && !labelled ? selection : undefined, keysOnly, maxPage: KEYS_PER_READ };
    for await (const { kvs } of scanRange(store, range, scan, () => ctx.callOptions())) {
      if (tasks.size === limit && kvs.length > 0) return page(false);
      const listed = await Promise.all(kvs.map(async (kv) => await taskOf(kv)));
      const summaries = await summarize(
        typeContext,
        listed.filter((task) => task !== null),
        matcher,
        ctx.callOptions(),
      );
      for (const [at, { key }] of kvs.entries()) {
        if (tasks.size === limit || examined++ === maxExamined) return page(false);
        last = key;
        onExamined(listed[at]?.id);
        const summary = summaries.find(({ id }) => id === listed[at]?.id);
        if (summary !== undefined) tasks.set(summary.id, summary);
      }
    }
  }
  return page(true);
}
