/**
 * Counts tasks by state, and lists them in pages. Each call reads a bounded number of keys, however many tasks exist.
 */
import { badValue, checkOptions, nullable, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { CallOptions, ReadOptions } from "../../connection/store.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { getOp, prefixEnd, rangeAt, rangeRequest } from "../../kv/requests.ts";
import { summarize, type TaskState, type TaskSummary, taskState } from "./list.ts";
import { sourcesOf } from "./sources.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** Options of `TaskType.page`. */
export interface TaskPageOptions extends CallOptions {
  readonly state?: TaskState;
  /** Only tasks whose ID starts with this. */
  readonly prefix?: string;
  /** Maximum number of tasks, 1 to 500; default 50. */
  readonly limit?: number;
  /** The cursor of the previous page with the same `state` and `prefix`. */
  readonly cursor?: string | null;
}

/** A page of tasks. It can be short or empty although more pages follow. */
export interface TaskPage {
  readonly tasks: readonly TaskSummary[];
  /** Null on the last page. */
  readonly cursor: string | null;
}

const PAGE: Spec<TaskPageOptions> = {
  ...is.CALL,
  state: taskState,
  prefix: is.text,
  limit: is.integer(1, 500),
  cursor: nullable(is.matching(/^[!-~]+$/, "the cursor of the previous page")),
};

/** Small enough for a response of large messages or records to stay under 4 MiB. */
const KEYS_PER_READ = 50;
const MAX_READS = 20;

export async function countTasks(
  { store, keys, layout }: TaskTypeContext,
  options: ReadOptions,
): Promise<Record<TaskState, number>> {
  const success = [
    keys.records,
    keys.histories("failed"),
    keys.histories("cancelled"),
    keys.blockedMessages,
    keys.allKeyed,
    keys.readyMessages,
    layout.allDelayed,
    keys.allDelayedKeyed,
    keys.claims,
  ].map((prefix) => getOp(prefix, { rangeEnd: prefixEnd(prefix), countOnly: true }));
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
  const done = all - failed - cancelled - blocked - queued;
  return { blocked, waiting: queued - running, running, done, failed, cancelled };
}

export async function pageOfTasks(typeContext: TaskTypeContext, options?: TaskPageOptions): Promise<TaskPage> {
  const { state, prefix = "", limit = 50, cursor = null, ...call } = checkOptions("tasks.page", options, PAGE);
  const { store, layout } = typeContext;
  using ctx = new OperationContext(store.clock, call);
  const sources = sourcesOf(typeContext, state, encodeURIComponent(prefix), () => ctx.callOptions());
  let last = `${layout.prefix}${cursor ?? ""}`;
  const first = cursor === null ? 0 : sources.findIndex((source) => last.startsWith(source.prefix));
  if (first < 0) throw badValue(cursor, "tasks.page", "cursor", "use a cursor with the state and prefix of its page");
  const tasks = new Map<string, TaskSummary>();
  const page = (isLast: boolean): TaskPage => ({
    tasks: [...tasks.values()],
    cursor: isLast ? null : last.slice(layout.prefix.length),
  });
  let reads = 0;
  for (const { prefix: start, keysOnly, taskOf } of sources.slice(first)) {
    for (let more = true; more; ) {
      if (reads++ === MAX_READS) return page(false);
      const from = last.startsWith(start) ? `${last}\0` : start;
      const request = rangeRequest(from, { rangeEnd: prefixEnd(start), limit: KEYS_PER_READ, keysOnly });
      const found = await ctx.race(store.range(request, ctx.callOptions()));
      if (tasks.size === limit && found.kvs.length > 0) return page(false);
      const listed = await Promise.all(found.kvs.map(async (kv) => await taskOf(kv)));
      const summaries = await summarize(
        typeContext,
        listed.filter((task) => task !== null),
        state,
        ctx.callOptions(),
      );
      for (const [at, { key }] of found.kvs.entries()) {
        if (tasks.size === limit) return page(false);
        last = key;
        const summary = summaries.find(({ id }) => id === listed[at]?.id);
        if (summary !== undefined) tasks.set(summary.id, summary);
      }
      more = found.more;
    }
  }
  return page(true);
}
