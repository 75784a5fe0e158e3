/** Lists and counts the tasks that match a filter. */

import type { ReadOptions } from "../../../../client/connection/store.ts";
import { OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import { getOp } from "../../../../client/kv/requests.ts";
import { type Spec, STRICT } from "../../../../shared/arguments/check.ts";
import { isContext } from "../../../../shared/arguments/context.ts";
import { isPlainObject } from "../../../../shared/arguments/describe.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { sampleWorkerOp, totalOutage } from "../../../handlers/outages/registered-outages.ts";
import type { StoredOutage } from "../../../handlers/worker-registry.ts";
import { batchesOf, oneOrMore } from "../../../storage/bulk.ts";
import { historyKeys, STATE_OF, stageKeys, stageOf, type TaskStage, type TaskState } from "../../format/stage.ts";
import { decodeRecord, knownHistory } from "../../format/task/format.ts";
import type { TaskLabels } from "../../format/task/labels.ts";
import type { TaskPostponement, TaskRecord, TaskWait } from "../../format/task/record.ts";
import { currentStage } from "../../store/steps/current-waits.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { candidates } from "./candidates.ts";
import { countTasks } from "./counts.ts";
import { checkFilter, isUnindexed, SCAN, type Search, selectionOf, type TaskScanOptions } from "./filter.ts";
import { type ExaminedTask, Matcher } from "./match.ts";
import type { ListedTask } from "./sources.ts";
import { needsWorker, postponementOf, withKeyAndLabels } from "./status.ts";
import { listedRecords, withSubmissionTimes } from "./submission-times.ts";

/** Options of `TaskType.list`. */
export interface TaskListOptions extends ReadOptions, TaskScanOptions {
  /** Maximum number of tasks; default: all. */
  readonly limit?: number;
}

/** Options of `TaskType.count`. */
export interface TaskCountOptions extends Omit<TaskListOptions, "state"> {
  /** Only tasks in these states. */
  readonly state?: TaskState | readonly TaskState[];
}

export const LIST: Spec<TaskCountOptions> = {
  ...is.READ,
  limit: is.orInfinity(is.number(0)),
  ...SCAN,
  state: oneOrMore("blocked", "waiting", "running", "done", "failed", "cancelled"),
};
const COUNT: Spec<TaskCountOptions> = { ...LIST, limit: is.orInfinity(is.integer(0)), [STRICT]: true };

type Checked = ReadOptions & Pick<TaskListOptions, "limit" | "onProgress"> & { readonly search: Search };

/** A task as returned by `TaskType.list`. */
export interface TaskSummary {
  readonly type: string;
  readonly id: string;
  readonly state: TaskState;
  /** Tells the kinds of `waiting` and `blocked` apart. */
  readonly stage: TaskStage;
  /** The key for per-key limits. */
  readonly key?: string;
  /** Absent if the task has none. */
  readonly labels?: TaskLabels;
  /** Why the task or its last attempt failed. */
  readonly reason?: string;
  /** Set on a `waiting` or `blocked` task if the last worker that took it could not run it. */
  readonly postponed?: TaskPostponement;
  /** Number of attempts made, if the task has finished. */
  readonly attempts?: number;
  /** Up to 16 waits of a suspended task. Absent once one has ended, so that the task waits for a worker. */
  readonly waitingFor?: readonly TaskWait[];
  /** The times that filters compare, in Unix milliseconds. Absent if they were not retained. */
  readonly submittedAt?: number;
  readonly finishedAt?: number;
}

/**
 * Number of tasks per transaction. Each task takes up to six reads, the workers take one, and etcd allows 128 operations in a transaction.
 */
const PAGE = 21;

/** Yields the tasks of a type in ID order. */
export async function* listTasks(
  typeContext: TaskTypeContext,
  options?: TaskCountOptions,
): AsyncGenerator<TaskSummary, void, undefined> {
  const checked = checkFilter("tasks.list", options, LIST, typeContext.store.clock.wallClock());
  yield* matchingTasks(typeContext, checked, true);
}

export function checkCount(options: TaskCountOptions | undefined, now: number): Checked {
  return checkFilter("tasks.count", withoutUnset(options), COUNT, now);
}

export async function countMatches(typeContext: TaskTypeContext, options?: TaskCountOptions): Promise<number> {
  const checked = checkCount(options, typeContext.store.clock.wallClock());
  const { search, limit = Number.POSITIVE_INFINITY, onProgress: _, ...read } = checked;
  let count = 0;
  if (isUnindexed(search) || (search.stage ?? search.labels) !== undefined || search.prefix !== "") {
    for await (const _task of matchingTasks(typeContext, checked, false)) count++;
  } else {
    const { counts } = await countTasks(typeContext, read);
    for (const state of search.states) count += counts[state];
  }
  return Math.min(count, limit);
}

/** A count changes nothing, so it takes the same optional filter as a listing. */
function withoutUnset(options: TaskCountOptions | undefined): TaskCountOptions | undefined {
  if (typeof options !== "object" || options === null || isContext(options) || !isPlainObject(options)) return options;
  const { prefix, state, stage, ...others } = options;
  return {
    ...others,
    ...("prefix" in options && prefix !== "" && { prefix: prefix as string }),
    ...(state !== undefined && state !== null && { state }),
    ...(stage !== undefined && stage !== null && { stage }),
  };
}

async function* matchingTasks(
  typeContext: TaskTypeContext,
  options: Checked,
  withTimes: boolean,
): AsyncGenerator<TaskSummary, void, undefined> {
  const { search, limit = Number.POSITIVE_INFINITY, onProgress, ...read } = options;
  using ctx = new OperationContext(typeContext.store.clock, read);
  let [examined, matched] = [0, 0];
  if (limit <= 0) return;
  for await (const batch of scanTasks(typeContext, search, ctx, read)) {
    const tasks = batch.tasks.slice(0, Math.ceil(limit - matched));
    yield* withTimes ? await withSubmissionTimes(typeContext, tasks, read) : tasks;
    examined += batch.examined;
    matched += tasks.length;
    onProgress?.({ examined, matched });
    if (matched >= limit) return;
  }
}

interface ScannedTasks {
  /** Those that match. */
  readonly tasks: readonly TaskSummary[];
  readonly examined: number;
}

/** Examines each candidate once, in ID order. */
export async function* scanTasks(
  typeContext: TaskTypeContext,
  search: Search,
  ctx: OperationContext,
  read?: ReadOptions,
): AsyncGenerator<ScannedTasks, void, undefined> {
  const matcher = new Matcher(typeContext, search, ctx);
  const nextRead = (): ReadOptions => {
    ctx.throwIfDone();
    return { ...read, ...ctx.callOptions() };
  };
  for await (const listed of candidates(typeContext, search, nextRead)) {
    const possible = listed.filter(({ record }) => record === undefined || matcher.mayMatch(record));
    if (possible.length < listed.length) yield { tasks: [], examined: listed.length - possible.length };
    for (const batch of batchesOf(possible, PAGE)) {
      if (read?.signal?.aborted) ctx.throwIfDone();
      yield { tasks: await summarize(typeContext, batch, matcher, read ?? nextRead()), examined: batch.length };
    }
  }
}

/** Summarizes those of the tasks that still exist and match, in the given order. Only finished ones have their times. */
export async function summarize(
  typeContext: TaskTypeContext,
  tasks: readonly ListedTask[],
  matcher: Matcher,
  options: ReadOptions,
): Promise<TaskSummary[]> {
  const { store, layout, keys, type } = typeContext;
  const { search } = matcher;
  const selection = selectionOf(search);
  const markersOf = (id: string, record: TaskRecord | undefined): readonly ByteString[] => {
    if (record === undefined)
      return selection === "failed" || selection === "cancelled" ? [keys.history(selection, id)] : [];
    return record.state === "open" ? stageKeys(typeContext, id, record) : historyKeys(typeContext, id, record);
  };
  const found = new Map<string, ExaminedTask & { readonly stage: TaskStage }>();
  const pending: ListedTask[] = [];
  for (const { id, record } of tasks) {
    if (record === undefined) pending.push({ id });
    else if (!matcher.mayMatch(record)) continue;
    else if (record.state !== "done" || record.history === undefined) pending.push({ id, record });
    else found.set(id, { id, record, stage: "done", history: record.history });
  }
  let kvs: ReadonlyMap<ByteString, KeyValue> = new Map();
  while (pending.length > 0) {
    const batch = pending.splice(0, PAGE);
    // Read the record again together with the claim. Otherwise a task that has just finished would look like a waiting
    // task, because neither has a claim.
    const reads = batch.flatMap(({ id, record }) => [
      keys.record(id),
      ...markersOf(id, record).map((key) =>
        getOp(key, { keysOnly: record?.state === "open" && key !== layout.attempts(record.messageId) }),
      ),
    ]);
    kvs = await readKeys(store, [...reads, sampleWorkerOp(layout)], options);
    for (const { id, record: earlier } of batch) {
      const kv = kvs.get(keys.record(id));
      if (kv === undefined) continue;
      const record = decodeRecord(kv.key, kv.value);
      if (!matcher.mayMatch(record)) continue;
      const markers = markersOf(id, record);
      if (markers.length > 0 && markers.join() !== markersOf(id, earlier).join()) pending.push({ id, record });
      else {
        const stage = stageOf(typeContext, id, record, kvs, store.clock.wallClock());
        const history = knownHistory(await matcher.labelled(id, record), kvs.get(markers[0] ?? ""));
        found.set(id, { id, record, stage, history, revision: kv.modRevision });
      }
    }
  }
  let outage: Promise<StoredOutage | undefined> | undefined;
  const summaryOf = async ({ id }: ListedTask): Promise<TaskSummary[]> => {
    const task = found.get(id);
    if (task === undefined || !search.states.includes(STATE_OF[task.stage])) return [];
    const { record, stage: stored } = task;
    const { stage, ...waits } =
      record.state === "open" ? await currentStage(typeContext, id, record, stored, options) : { stage: stored };
    const match = stage === (search.stage ?? stage) ? await matcher.test(task) : null;
    if (match === null) return [];
    if (match === "moved") return await summarize(typeContext, [{ id }], matcher, options);
    const { attempts, reason } = record as { readonly attempts?: number; readonly reason?: string };
    if (needsWorker(stage)) outage ??= totalOutage(typeContext, kvs.values(), options);
    const { submittedAt, finishedAt } = task.history;
    const optional = {
      ...(attempts !== undefined && { attempts }),
      ...(reason !== undefined && { reason: typeContext.codec.cipher.showText(reason) }),
      ...postponementOf(typeContext, record, stage, needsWorker(stage) ? await outage : undefined),
      ...waits,
      ...(submittedAt !== undefined && { submittedAt }),
      ...(finishedAt !== undefined && { finishedAt }),
    };
    const summary = withKeyAndLabels({ type, id, state: STATE_OF[stage], stage, ...optional }, task.history);
    if (record.state === "open") listedRecords.set(summary, record);
    return [summary];
  };
  return (await Promise.all(tasks.map(summaryOf))).flat();
}
