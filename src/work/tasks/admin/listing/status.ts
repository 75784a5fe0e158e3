/** Reads the status of one task. */

import type { Stored } from "../../../../client/codec/stored.ts";
import type { ReadOptions } from "../../../../client/connection/store.ts";
import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import { getOp } from "../../../../client/kv/requests.ts";
import type { KeyValue } from "../../../../shared/wire/kv.ts";
import { sampleWorkerOp, totalOutage } from "../../../handlers/outages/registered-outages.ts";
import { holderOf, type StoredOutage, type WorkerInfo } from "../../../handlers/worker-registry.ts";
import { attemptCountOf } from "../../../queue/store/attempt-count.ts";
import { claimKeyOf, historyKeys, stageKeys, stageOf, type TaskStage } from "../../format/stage.ts";
import { isFollower } from "../../format/task/ending-notice.ts";
import { decodeRecord, decodeStartTime, knownHistory } from "../../format/task/format.ts";
import type { TaskLabels } from "../../format/task/labels.ts";
import {
  decodeValue,
  type History,
  type TaskPostponement,
  type TaskRecord,
  type TaskReference,
  type TaskWait,
} from "../../format/task/record.ts";
import type { AttemptFailure } from "../../format/task/task-error.ts";
import { readSuccessor } from "../../former-holders/read.ts";
import { readHistory, readInput } from "../../store/history.ts";
import { readResult, withResult } from "../../store/outcome.ts";
import { currentDueAt, currentStage } from "../../store/steps/current-waits.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { readTimeline, type TaskTimeline } from "./timeline.ts";

/**
 * A task's state. A `blocked` task is waiting for dependencies or per-key limits. A `waiting` task is waiting for a
 * worker, for a delay or retry backoff to end, or for what `waitingFor` lists (at most 16 waits). `reason` describes why
 * the last attempt failed.
 */
export type TaskStatus<Out> = (
  | { readonly state: "blocked"; readonly by: "dependencies" | "limits" }
  | {
      readonly state: "waiting";
      readonly attempts: number;
      readonly progress: unknown;
      readonly reason?: string;
      readonly waitingFor?: readonly TaskWait[];
    }
  | { readonly state: "running"; readonly attempts: number; readonly progress: unknown; readonly reason?: string }
  /** If the result could not be stored, reading `result` throws `RESULT_NOT_STORED`, and `resultError` says why. */
  | { readonly state: "done"; readonly attempts: number; readonly result: Stored<Out>; readonly resultError?: string }
  | { readonly state: "failed"; readonly attempts: number; readonly reason: string }
  | { readonly state: "cancelled" }
) & {
  /** Tells the kinds of `waiting` and `blocked` apart. */
  readonly stage: TaskStage;
  /** The key for per-key limits. */
  readonly key?: string;
  /** Absent if the task has none. */
  readonly labels?: TaskLabels;
  /** Set on a `waiting` or `blocked` task if the last worker that took it could not run it, or if it is due and all workers are unavailable. */
  readonly postponed?: TaskPostponement;
};

/** Who runs a task, and since when. */
export interface TaskHolder extends Pick<WorkerInfo, "session" | "host" | "pid"> {
  /** When the attempt started, by the worker's clock. Absent for its first 200 ms. */
  readonly startedAt?: number;
}

/** What keeps a task from starting. */
export interface TaskHold {
  /**
   * `noWorker` also covers workers that are all paused or unavailable, but not busy ones. With `formerHolder`, `tasks` has
   * a cancelled task that held this one's unique key, or a cancelled descendant of such a task, which has yet to end.
   */
  readonly cause: "pause" | "concurrency" | "rate" | "dependencies" | "noWorker" | "formerHolder";
  /** Whether a pause or a limit is that of the task's key, or of its whole type. */
  readonly scope?: "key" | "type";
  /** The concurrency, or the number of starts in `windowMs`. */
  readonly limit?: number;
  readonly windowMs?: number;
  /** When the pause or the rate window ends, in Unix milliseconds, if that is known. That of a window is an estimate. */
  readonly until?: number;
  /** Up to three of the tasks ahead: the holders of slots and the front of the key's backlog, or unfinished dependencies. */
  readonly tasks: readonly TaskReference[];
  /** The number of tasks ahead, including `tasks`. */
  readonly ahead: number;
  /**
   * Set if counting has stopped: at 1,000 tasks of a key, or after 64 dependencies. Also set if tasks of the key have
   * returned from a wait, because they are admitted in no fixed order. Only those that are certainly ahead then count.
   */
  readonly isLowerBound?: true;
}

/** A task's status with its history. Times are Unix milliseconds by the clock of the client that recorded them. */
export type TaskDetails<Out, In = unknown> = TaskStatus<Out> &
  TaskTimeline & {
    /** Absent if the task is done or cancelled and its input exceeded 4 KiB of JSON. */
    readonly input?: In;
    readonly submittedAt?: number;
    /** When a waiting task's delay, backoff or first wait ends. */
    readonly dueAt?: number;
    /** When the last finished attempt started. */
    readonly startedAt?: number;
    readonly finishedAt?: number;
    /** Set while the task is running. */
    readonly worker?: TaskHolder;
    /** Absent unless a pause, a limit, a dependency, a former holder of its unique key or the lack of a worker holds the task. */
    readonly heldBy?: TaskHold;
    /**
     * Failed attempts, oldest first. A crashed one has the code `ATTEMPT_LOST`. Each error has its stack and causes,
     * truncated to 8 KiB. Beyond 48 KiB in total, the first and the latest remain.
     */
    readonly errors: readonly AttemptFailure[];
    /** The task's dependencies. A done or cancelled task retains the first 128 KiB of the list. */
    readonly after: readonly TaskReference[];
    /** The task that `whenEnded` submits for this ending. It may not exist yet. */
    readonly follower?: TaskReference;
    /** The task whose ending this one follows, if its input is retained and can be read. */
    readonly follows?: TaskReference;
    /** The task that its submission has cancelled, with `onConflict: "replace"`. */
    readonly replaces?: TaskReference;
    /** The task whose submission has cancelled this one. It is set from then on, also during the cleanups. */
    readonly replacedBy?: TaskReference;
  };

/**
 * Returns null if the record has changed since it was read.
 * @param onCancelling called if the task's holder has died after a cancellation; returns whether it has finished the task
 */
export async function readStatus(
  typeContext: TaskTypeContext,
  id: string,
  kv: KeyValue,
  options: ReadOptions,
  onCancelling: () => Promise<boolean>,
): Promise<TaskStatus<unknown> | null> {
  const record = decodeRecord(kv.key, kv.value);
  const [historyKey] = historyKeys(typeContext, id, record);
  const [status, found] = await Promise.all([
    statusOf(typeContext, { id, kv, record }, options, onCancelling),
    historyKey === undefined
      ? null
      : readKeys(typeContext.store, [getOp(kv.key, { keysOnly: true }), historyKey], options),
  ]);
  if (status === null || (found !== null && found.get(kv.key)?.modRevision !== kv.modRevision)) return null;
  return withKeyAndLabels(status, knownHistory(record, found?.get(historyKey ?? "")));
}

/** Does not copy `shown`, because reading a result that was not stored throws. */
export function withKeyAndLabels<Shown extends object>(shown: Shown, { key, labels }: History): Shown {
  return Object.assign(shown, key !== undefined && { key }, labels !== undefined && { labels });
}

async function statusOf(
  typeContext: TaskTypeContext,
  { id, kv, record }: { readonly id: string; readonly kv: KeyValue; readonly record: TaskRecord },
  options: ReadOptions,
  onCancelling: () => Promise<boolean>,
): Promise<TaskStatus<unknown> | null> {
  const { store, keys, layout, codec } = typeContext;
  if (record.state === "done") {
    const stored = await readResult(store, keys, id, record, options);
    const fields = { state: "done", stage: "done", attempts: record.attempts } as const;
    return await withResult(fields, id, stored, (result) => codec.inspect(result));
  }
  if (record.state === "failed") {
    return { ...record, stage: "failed", reason: codec.cipher.showText(record.reason) };
  }
  if (record.state !== "open") return { ...record, stage: record.state };
  const [countKey, progressKey] = [layout.attempts(record.messageId), keys.progress(id)];
  const markers = [
    kv.key,
    keys.cancellation(id),
    ...stageKeys(typeContext, id, record).filter((key) => key !== countKey),
  ];
  const found = await readKeys(
    store,
    [countKey, progressKey, sampleWorkerOp(layout), ...markers.map((key) => getOp(key, { keysOnly: true }))],
    options,
  );
  if (found.get(kv.key)?.modRevision !== kv.modRevision) return null;
  const stored = stageOf(typeContext, id, record, found, store.clock.wallClock());
  // The cancellation of a task with steps has several transactions, and is probably in progress.
  if (stored !== "running" && !record.hasSteps && found.has(keys.cancellation(id)) && (await onCancelling()))
    return null;
  if (stored === "blockedByDependencies") return { state: "blocked", stage: stored, by: "dependencies" };
  const { stage, ...waits } = await currentStage(typeContext, id, record, stored, options);
  const outage = needsWorker(stage) ? await totalOutage(typeContext, found.values(), options) : undefined;
  const postponement = postponementOf(typeContext, record, stage, outage);
  if (stored === "blockedByKey") return { state: "blocked", stage: stored, by: "limits", ...postponement };
  const progress = found.get(progressKey);
  return {
    state: stage === "running" ? "running" : "waiting",
    stage,
    // A first attempt can be running before it is counted.
    attempts: Math.max(attemptCountOf(found.get(countKey)), stage === "running" ? 1 : 0),
    progress: progress === undefined ? null : await codec.inspect(decodeValue(progress.key, progress.value)),
    ...(record.reason === undefined ? {} : { reason: codec.cipher.showText(record.reason) }),
    ...postponement,
    ...waits,
  };
}

/** Whether an outage of all workers explains a wait in this stage. */
export function needsWorker(stage: TaskStage): boolean {
  return stage === "ready" || stage === "blockedByKey";
}

/** @param outage that of all workers, which is more recent than what the record says */
export function postponementOf(
  { codec }: TaskTypeContext,
  record: TaskRecord,
  stage: TaskStage,
  outage: StoredOutage | undefined,
): { readonly postponed: TaskPostponement } | undefined {
  if (record.state !== "open" || stage === "running") return undefined;
  const cause = outage ?? record.postponed;
  return cause && { postponed: { code: cause.code, message: codec.cipher.showText(cause.message) } };
}

/** Adds the details to a status. A copy of it would read a result that was not stored. */
export async function addDetails<Out>(
  typeContext: TaskTypeContext,
  id: string,
  status: TaskStatus<Out>,
  record: TaskRecord,
  ctx: OperationContext,
): Promise<TaskDetails<Out>> {
  let history = await readHistory(typeContext, id, record, ctx);
  if (record.state === "open")
    history = { ...history, replacedBy: (await readSuccessor(typeContext, record, ctx))?.replacedBy };
  const { submittedAt, startedAt, finishedAt, errors = [], after = [] } = history;
  const dueAt = record.state === "open" && status.state === "waiting" ? currentDueAt(record, status) : undefined;
  const worker = status.state === "running" ? await readHolder(typeContext, id, record, ctx) : undefined;
  const optional = Object.entries({ submittedAt, dueAt, startedAt, finishedAt, worker });
  const retained = await readInput(typeContext, history, ctx);
  const input = retained && (await typeContext.codec.inspect(retained.input));
  return Object.assign(status, {
    ...(retained && { input }),
    ...linksOf({ type: typeContext.type, id }, history, input),
    ...Object.fromEntries(optional.filter(([, value]) => value !== undefined)),
    errors: errors.map((failure) => ({ ...failure, error: typeContext.codec.cipher.showError(failure.error) })),
    after,
    ...(await readTimeline(typeContext, id, record, history, ctx)),
  });
}

function linksOf(task: TaskReference, { follower, replaces, replacedBy }: History, input: unknown): object {
  const { type, id } = (isFollower(task) ? Object(input) : {}) as Partial<TaskReference>;
  return {
    ...(follower && { follower }),
    ...(typeof type === "string" && typeof id === "string" && { follows: { type, id } }),
    ...(replaces !== undefined && { replaces: { type: task.type, id: replaces } }),
    ...(replacedBy !== undefined && { replacedBy: { type: task.type, id: replacedBy } }),
  };
}

export async function readHolder(
  typeContext: TaskTypeContext,
  id: string,
  record: TaskRecord,
  ctx: OperationContext,
): Promise<TaskHolder | undefined> {
  if (record.state !== "open") return undefined;
  const { store, keys, layout } = typeContext;
  const claimKey = claimKeyOf(typeContext, record);
  const found = await readKeys(store, [claimKey, keys.startTime(id)], ctx);
  const claim = found.get(claimKey);
  if (claim === undefined) return undefined;
  const startedAt = decodeStartTime(found.get(keys.startTime(id)), claim);
  return {
    ...(await holderOf(store, layout, claim, ctx.callOptions())),
    ...(startedAt !== undefined && { startedAt }),
  };
}
