/** Counts the tasks of a type by state or by stage. The store counts key ranges, so no task is read for a state. */

import type { CallOptions, ReadOptions, Store } from "../../../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../../../client/context/operation-context.ts";
import type { KeyRange } from "../../../../client/kv/list-and-watch.ts";
import { getPrefixOp, readKeys, readNamed } from "../../../../client/kv/multi-read.ts";
import { textOfPart } from "../../../../client/kv/names.ts";
import { getOp, prefixRange } from "../../../../client/kv/requests.ts";
import type { Spec } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import type { KeyValue, RequestOp } from "../../../../shared/wire/kv.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { messageIdOf } from "../../../storage/layout.ts";
import { STATE_OF, stageOf, type TaskStage, type TaskState } from "../../format/stage.ts";
import { decodeRecord } from "../../format/task/format.ts";
import { decodeWait } from "../../format/task/group-format.ts";
import { arrivalTime, type StoredNotice, wakingNotice } from "../../store/steps/current-waits.ts";
import { unfinishedOp } from "../../store/steps/groups.ts";
import { readTasks, TASKS_PER_CHANGE } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { oldestReadyTime } from "./oldest-ready.ts";
import { scanRange } from "./record-scan.ts";
import { countRunnable, type RunnableTasks } from "./runnable.ts";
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
  /** The tasks that more workers would start now, including those that `perKey.fair` keeps in `blockedByKey`. */
  readonly runnable: RunnableTasks;
}

export const STAGES: Spec<TaskStagesOptions> = { ...is.CALL, maxExamined: is.orInfinity(is.integer(0)) };

/** Each examined task takes two reads, and etcd allows 128 operations in a transaction. */
const EXAMINED_PER_READ = 50;
/** A notice tells a worker to resume a suspended task. Notices accumulate only while no worker runs. */
const MAX_NOTICES = 1_000;

/** Delayed, backing-off and suspended tasks share their key ranges, so they are counted together, as `notDue`. */
type RangeCounts = BoundedCounts<Record<Exclude<TaskStage, "delayed" | "backingOff" | "suspended"> | "notDue", number>>;

/**
 * Counts the key range of each stage in one request. `done` is derived: all tasks minus those in the other stages.
 * @param maxCount where the store may stop counting the keys of one range
 * @param skipsFinished report 0 for `done`, `failed` and `cancelled` instead of counting them
 */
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
    all: [count(prefixRange(keys.records))],
    failed: [count(prefixRange(keys.histories("failed")))],
    cancelled: [count(prefixRange(keys.histories("cancelled")))],
    blockedByDependencies: [count(prefixRange(keys.blockedMessages))],
    blockedByKey: [count(prefixRange(keys.allKeyed))],
    ready: [prefixRange(keys.readyMessages), ...due].map(count),
    notDue: notDue.map(count),
    ...(skipsFinished && { all: [], failed: [], cancelled: [] }),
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
  const { all, ...others } = sums as Record<keyof typeof reads, number>;
  const done = Math.max(0, all - Object.values(others).reduce((sum, each) => sum + each));
  const bounded = names.filter((name) => ranges[name].some((range) => range.count === maxCount));
  return {
    // A running task's message stays in the ready range, and has a claim.
    counts: { ...others, ready: Math.max(0, others.ready - claims.count), running: claims.count, done },
    // `all` is the first count to reach the bound, which makes `done` a lower bound.
    lowerBounds: bounded.map((name) => (name === "all" ? "done" : name)),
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
  // A woken task counts as ready, although its message is not due.
  const stillNotDue = Math.max(0, notDue - woken.size);
  const examined = await examine(typeContext, now, Math.min(stillNotDue, maxExamined), woken, ctx);
  const [firstWoken] = [...woken].sort(([, a], [, b]) => a.createRevision - b.createRevision);
  const wokenAt =
    firstWoken === undefined ? Number.POSITIVE_INFINITY : await arrivalTime(typeContext, ...firstWoken, ctx);
  const readyAt = Math.min(oldestReadyAt ?? Number.POSITIVE_INFINITY, wokenAt);
  const isCutOff = ranges.lowerBounds.some((name) => name === "ready" || name === "blockedByKey");
  const totals = { now, ready: ready + woken.size, readyAt, wokenAt, blockedByKey, maxCount, isCutOff };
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
    unexamined: Math.max(0, stillNotDue - maxExamined),
    oldestReadyMs: Number.isFinite(readyAt) ? Math.max(0, Math.round(now - readyAt)) : null,
    runnable: await countRunnable(typeContext, totals, ctx),
    lowerBounds: ranges.lowerBounds.map((name) => (name === "notDue" ? "unexamined" : name)),
  };
}

/** Returns the suspended tasks whose wait has ended but that no worker has resumed yet, each with its notice. */
async function wokenTasks(
  typeContext: TaskTypeContext,
  ctx: OperationContext,
): Promise<ReadonlyMap<string, StoredNotice>> {
  const { store, keys } = typeContext;
  const reads = {
    notices: getPrefixOp(keys.allNotices, { keysOnly: true, limit: MAX_NOTICES, maxCount: 0 }),
    waits: getPrefixOp(keys.groupWaits, { limit: MAX_NOTICES, maxCount: 0 }),
  };
  const { notices, waits } = await readNamed(store, reads, ctx);
  const settled = await settledWaits(store, waits.kvs, ctx);
  const byTask = Map.groupBy(notices.kvs, ({ key }) =>
    textOfPart(key.slice(keys.allNotices.length).split("/")[0] ?? ""),
  );
  const woken = new Map<string, StoredNotice>();
  for (const ids of batchesOf([...new Set([...byTask.keys(), ...settled.keys()])], TASKS_PER_CHANGE)) {
    for (const { id, record, stage } of await readTasks(typeContext, ids, false, ctx)) {
      if (record.state !== "open" || stage !== "suspended") continue;
      const notice = wakingNotice(keys, id, record.waits ?? [], byTask.get(id) ?? []);
      if (notice !== undefined) woken.set(id, notice);
      const wait = settled.get(id);
      if (wait !== undefined && !woken.has(id)) woken.set(id, wait);
    }
  }
  return woken;
}

/** Returns those of the waits whose groups have settled, by the ID of their task. Only a worker turns them into notices. */
async function settledWaits(
  store: Store,
  waits: readonly KeyValue[],
  ctx: OperationContext,
): Promise<ReadonlyMap<string, StoredNotice>> {
  const settled = new Map<string, StoredNotice>();
  for (const batch of batchesOf(waits, TASKS_PER_CHANGE)) {
    const reads = batch.map((kv) => unfinishedOp(decodeWait(kv).group));
    const found = await readNamed(store, { open: reads }, ctx).catch((error: unknown) => {
      if (!hasCode(error, "PERMISSION_DENIED")) throw error;
    });
    for (const [at, kv] of batch.entries()) if (found?.open[at]?.kvs.length === 0) settled.set(decodeWait(kv).id, kv);
  }
  return settled;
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
