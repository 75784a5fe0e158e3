/**
 * Counts tasks by state, and lists them in pages. Each call reads a bounded number of keys, however many tasks exist.
 */
import { badValue, checkOptions, nullable, type Spec } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import type { CallOptions, ReadOptions } from "../../../connection/store.ts";
import { OperationContext } from "../../../context/operation-context.ts";
import { getOp, prefixEnd, rangeAt } from "../../../kv/requests.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { summarize, type TaskState, type TaskSummary, taskState } from "./list.ts";
import { MAX_EXAMINED, newestTasks, type PageQuery } from "./newest.ts";
import { type TaskPageEntry, withDetails } from "./page-details.ts";
import { scanRange } from "./record-scan.ts";
import { sourcesOf } from "./sources.ts";

/** Options of `TaskType.page`. */
export interface TaskPageOptions extends CallOptions {
  readonly state?: TaskState;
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
  prefix: is.text,
  limit: is.integer(1, 500),
  cursor: nullable(is.matching(/^[!-~]+$/, "the cursor of the previous page")),
  order: is.oneOf("newest"),
  details: is.boolean,
};

/** Small enough for a response of large messages or records to stay under 4 MiB. */
const KEYS_PER_READ = 50;

/** Counts that may be incomplete. */
export interface BoundedCounts<Counts> {
  readonly counts: Counts;
  /** The fields whose true values may be higher, because the store stopped counting. */
  readonly lowerBounds: readonly (keyof Counts)[];
}

/** @param maxCount where the store may stop counting the keys of one range */
export async function countTasks(
  { store, keys, layout }: TaskTypeContext,
  options: ReadOptions,
  maxCount: number = Number.POSITIVE_INFINITY,
): Promise<BoundedCounts<Record<TaskState, number>>> {
  const success = [
    keys.records,
    keys.histories("failed"),
    keys.histories("cancelled"),
    keys.blockedMessages,
    keys.allKeyed,
    keys.readyMessages,
    layout.allDelayed,
    keys.allDelayedKeyed,
  ].map((prefix) => getOp(prefix, { rangeEnd: prefixEnd(prefix), countOnly: true, maxCount }));
  success.push(getOp(keys.claims, { rangeEnd: prefixEnd(keys.claims), countOnly: true }));
  const { responses } = await store.txn({ compare: [], success, failure: [] }, options);
  const [
    all = 0,
    failed = 0,
    cancelled = 0,
    blockedByDependencies = 0,
    blockedByLimits = 0,
    ready = 0,
    delayed = 0,
    delayedKeyed = 0,
    running = 0,
  ] = success.map((_, at) => rangeAt(responses, at).count);
  const [blocked, queued] = [blockedByDependencies + blockedByLimits, ready + delayed + delayedKeyed];
  const parts = {
    blocked: [blockedByDependencies, blockedByLimits],
    waiting: [ready, delayed, delayedKeyed],
    // Every task has a record, so this count is the first to reach the bound.
    done: [all],
    failed: [failed],
    cancelled: [cancelled],
  };
  const lowerBounds = (Object.keys(parts) as (keyof typeof parts)[]).filter((state) => parts[state].includes(maxCount));
  const done = Math.max(0, all - failed - cancelled - blocked - queued);
  return { counts: { blocked, waiting: Math.max(0, queued - running), running, done, failed, cancelled }, lowerBounds };
}

export async function pageOfTasks(typeContext: TaskTypeContext, options?: TaskPageOptions): Promise<TaskPage> {
  const checked = checkOptions("tasks.page", options, PAGE);
  const { state, prefix = "", limit = 50, cursor = null, order, details = false, ...call } = checked;
  using ctx = new OperationContext(typeContext.store.clock, call);
  const query = { state, idPrefix: encodeURIComponent(prefix), limit, cursor };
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
  { state, idPrefix, limit, cursor }: PageQuery,
  ctx: OperationContext,
): Promise<TaskPage> {
  const { store, layout } = typeContext;
  const sources = sourcesOf(typeContext, state, idPrefix, () => ctx.callOptions());
  let last = `${layout.prefix}${cursor ?? ""}`;
  const first = cursor === null ? 0 : sources.findIndex((source) => last.startsWith(source.prefix));
  if (first < 0) throw badValue(cursor, "tasks.page", "cursor", "use a cursor with the state and prefix of its page");
  const tasks = new Map<string, TaskSummary>();
  const page = (isLast: boolean): TaskPage => ({
    tasks: [...tasks.values()],
    cursor: isLast ? null : last.slice(layout.prefix.length),
  });
  let examined = 0;
  for (const { prefix: start, keysOnly, taskOf } of sources.slice(first)) {
    const range = { key: last.startsWith(start) ? `${last}\0` : start, rangeEnd: prefixEnd(start) };
    const scan = { state: state === "done" ? state : undefined, keysOnly, maxPage: KEYS_PER_READ };
    for await (const { kvs } of scanRange(store, range, scan, () => ctx.callOptions())) {
      if (tasks.size === limit && kvs.length > 0) return page(false);
      const listed = await Promise.all(kvs.map(async (kv) => await taskOf(kv)));
      const summaries = await summarize(
        typeContext,
        listed.filter((task) => task !== null),
        state,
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
