/** Counts the tasks of a type by state or by stage. The store counts key ranges, so no task is read for a state. */

import type { Spec } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import type { RequestOp } from "../../../../shared/wire/kv.ts";
import type { CallOptions, ReadOptions } from "../../../connection/store.ts";
import { OperationContext } from "../../../context/operation-context.ts";
import type { KeyRange } from "../../../kv/list-and-watch.ts";
import { getPrefixOp, readKeys, readNamed } from "../../../kv/multi-read.ts";
import { textOfPart } from "../../../kv/names.ts";
import { getOp, prefixRange } from "../../../kv/requests.ts";
import { batchesOf } from "../../bulk.ts";
import { messageIdOf } from "../../queue/layout.ts";
import { decodeRecord } from "../state/format.ts";
import { STATE_OF, stageOf, type TaskStage, type TaskState } from "../state/stage.ts";
import { arrivalTime, type StoredNotice, wakingNotice } from "../store/current-waits.ts";
import { readTasks, TASKS_PER_CHANGE } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { oldestReadyTime } from "./oldest-ready.ts";
import { scanRange } from "./record-scan.ts";
import { delayRanges, taskOfMessage } from "./sources.ts";

/** Counts that may be incomplete. */
export interface BoundedCounts<Counts> {
  readonly counts: Counts;
  /** The fields whose true values may be higher, because the store stopped counting. */
  readonly lowerBounds: readonly (keyof Counts)[];
}

/** Options of `TaskType.stages`. */
export interface TaskStagesOptions extends CallOptions {
  /** How many tasks that are not due may be read, to tell `delayed`, `backingOff` and `suspended` apart; default 1,000. */
  readonly maxExamined?: number;
}

/** The result of `TaskType.stages`. */
export interface TaskStages {
  readonly counts: Readonly<Record<TaskStage, number>>;
  /** The tasks that are delayed, backing off or suspended but in none of those counts, because of `maxExamined`. */
  readonly unexamined: number;
  /**
   * How long the oldest ready task has waited since it entered the queue, became due or was interrupted, or null if none
   * is ready. The time of a worker's crash is not stored, so its task counts from when this client first saw it waiting.
   */
  readonly oldestReadyMs: number | null;
}

export const STAGES: Spec<TaskStagesOptions> = { ...is.CALL, maxExamined: is.orInfinity(is.integer(0)) };

/** Each takes two reads, and etcd allows 128 operations in a transaction. */
const EXAMINED_PER_READ = 50;
/** Notices accumulate only while no worker runs. */
const MAX_NOTICES = 1_000;

type RangeCounts = BoundedCounts<Record<Exclude<TaskStage, "delayed" | "backingOff" | "suspended"> | "notDue", number>>;

/** @param maxCount where the store may stop counting the keys of one range */
async function countRanges(
  typeContext: TaskTypeContext,
  now: number,
  options: ReadOptions,
  maxCount: number,
  skipsFinished = false,
): Promise<RangeCounts> {
  const { store, keys } = typeContext;
  const count = ({ key, rangeEnd }: KeyRange): RequestOp => getOp(key, { rangeEnd, countOnly: true, maxCount });
  const { due, notDue } = delayRanges(typeContext, now);
  const reads = {
    // Every task has a record, so this count is the first to reach the bound.
    done: [count(prefixRange(keys.records))],
    failed: [count(prefixRange(keys.histories("failed")))],
    cancelled: [count(prefixRange(keys.histories("cancelled")))],
    blockedByDependencies: [count(prefixRange(keys.blockedMessages))],
    blockedByKey: [count(prefixRange(keys.allKeyed))],
    ready: [prefixRange(keys.readyMessages), ...due].map(count),
    notDue: notDue.map(count),
    ...(skipsFinished && { done: [], failed: [], cancelled: [] }),
  };
  const { ranges, claims } = await readNamed(
    store,
    { ranges: reads, claims: getPrefixOp(keys.claims, { countOnly: true }) },
    options,
  );
  const names = Object.keys(reads) as (keyof typeof reads)[];
  const sums = Object.fromEntries(
    names.map((name) => [name, ranges[name].reduce((sum, range) => sum + range.count, 0)]),
  );
  const { done: all, ...others } = sums as Record<keyof typeof reads, number>;
  const done = Math.max(0, all - Object.values(others).reduce((sum, each) => sum + each));
  return {
    counts: { ...others, ready: Math.max(0, others.ready - claims.count), running: claims.count, done },
    lowerBounds: names.filter((name) => ranges[name].some((range) => range.count === maxCount)),
  };
}

/** @param maxCount where the store may stop counting the keys of one range */
export async function countTasks(
  typeContext: TaskTypeContext,
  options: ReadOptions,
  maxCount: number = Number.POSITIVE_INFINITY,
): Promise<BoundedCounts<Record<TaskState, number>>> {
  const ranges = await countRanges(typeContext, typeContext.store.clock.wallClock(), options, maxCount);
  const stateOf = (name: keyof RangeCounts["counts"]): TaskState => (name === "notDue" ? "waiting" : STATE_OF[name]);
  const counts = { blocked: 0, waiting: 0, running: 0, done: 0, failed: 0, cancelled: 0 };
  for (const [name, count] of Object.entries(ranges.counts))
    counts[stateOf(name as keyof RangeCounts["counts"])] += count;
  const bounded = ranges.lowerBounds.map(stateOf);
  return { counts, lowerBounds: (Object.keys(counts) as TaskState[]).filter((state) => bounded.includes(state)) };
}

/** Unlike `countTasks`, it takes several requests, and so is not a snapshot. */
export async function countStages(
  typeContext: TaskTypeContext,
  { maxExamined = 1_000, skipsFinished, ...call }: TaskStagesOptions & { readonly skipsFinished?: boolean },
  maxCount: number = Number.POSITIVE_INFINITY,
): Promise<TaskStages & { readonly lowerBounds: readonly (TaskStage | "unexamined")[] }> {
  using ctx = new OperationContext(typeContext.store.clock, call);
  const now = typeContext.store.clock.wallClock();
  const ranges = await countRanges(typeContext, now, ctx.callOptions(), maxCount, skipsFinished);
  const { ready, notDue, blockedByKey, blockedByDependencies, running, done, failed, cancelled } = ranges.counts;
  const [woken, oldestReadyAt] = await Promise.all([
    notDue === 0 ? new Map<string, StoredNotice>() : wokenTasks(typeContext, ctx),
    ready === 0 ? null : oldestReadyTime(typeContext, now, ctx),
  ]);
  const left = Math.max(0, notDue - woken.size);
  const examined = await examine(typeContext, now, Math.min(left, maxExamined), woken, ctx);
  const [first] = [...woken].sort(([, a], [, b]) => a.createRevision - b.createRevision);
  const wokenAt = first === undefined ? Number.POSITIVE_INFINITY : await arrivalTime(typeContext, ...first, ctx);
  const readyAt = Math.min(oldestReadyAt ?? Number.POSITIVE_INFINITY, wokenAt);
  return {
    counts: {
      ready: ready + woken.size,
      ...examined,
      blockedByKey,
      blockedByDependencies,
      running,
      done,
      failed,
      cancelled,
    },
    unexamined: Math.max(0, left - maxExamined),
    oldestReadyMs: Number.isFinite(readyAt) ? Math.max(0, Math.round(now - readyAt)) : null,
    lowerBounds: ranges.lowerBounds.map((name) => (name === "notDue" ? "unexamined" : name)),
  };
}

/** Returns the suspended tasks that only a worker has yet to resume, with the notices that have woken them. */
async function wokenTasks(
  typeContext: TaskTypeContext,
  ctx: OperationContext,
): Promise<ReadonlyMap<string, StoredNotice>> {
  const { store, keys } = typeContext;
  const { notices } = await readNamed(
    store,
    { notices: getPrefixOp(keys.allNotices, { keysOnly: true, limit: MAX_NOTICES, maxCount: 0 }) },
    ctx,
  );
  const byTask = Map.groupBy(notices.kvs, ({ key }) =>
    textOfPart(key.slice(keys.allNotices.length).split("/")[0] ?? ""),
  );
  const woken = new Map<string, StoredNotice>();
  for (const ids of batchesOf([...byTask.keys()], TASKS_PER_CHANGE)) {
    for (const { id, record, stage } of await readTasks(typeContext, ids, false, ctx)) {
      if (record.state !== "open" || stage !== "suspended") continue;
      const notice = wakingNotice(keys, id, record.waits ?? [], byTask.get(id) ?? []);
      if (notice !== undefined) woken.set(id, notice);
    }
  }
  return woken;
}

/** Finds the stages of the first `count` tasks that are not due, other than the `woken` ones. */
async function examine(
  typeContext: TaskTypeContext,
  now: number,
  count: number,
  woken: ReadonlyMap<string, unknown>,
  ctx: OperationContext,
): Promise<Record<"delayed" | "backingOff" | "suspended", number>> {
  const { store, keys, layout } = typeContext;
  const counts = { delayed: 0, backingOff: 0, suspended: 0 };
  const nextRead = (): ReadOptions => ctx.callOptions();
  for (const range of delayRanges(typeContext, now).notDue) {
    if (count <= 0) break;
    for await (const { kvs } of scanRange(store, range, { maxPage: EXAMINED_PER_READ }, nextRead)) {
      const tasks = await Promise.all(
        kvs.map(async (kv) => ({ kv, id: (await taskOfMessage(typeContext, kv, nextRead))?.id ?? "" })),
      );
      const wanted = tasks.filter(({ id }) => id !== "" && !woken.has(id)).slice(0, count);
      const found = await readKeys(
        store,
        wanted.flatMap(({ kv, id }) => [keys.record(id), layout.attempts(messageIdOf(kv.key))]),
        ctx,
      );
      for (const { id } of wanted) {
        const kv = found.get(keys.record(id));
        const stage = kv && stageOf(typeContext, id, decodeRecord(kv.key, kv.value), found, now);
        if (stage === "delayed" || stage === "backingOff" || stage === "suspended") counts[stage] += 1;
      }
      count -= wanted.length;
      if (count <= 0) break;
    }
  }
  return counts;
}
