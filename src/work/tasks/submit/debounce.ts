/**
 * Submits a task that replaces the pending one with the same debounce key. The marker holds that task's ID. The task keeps
 * its ID, so the handles of all submissions resolve, and gets a new message.
 */

import { hasCode } from "../../../client/context/operation-context.ts";
import { decodeJson } from "../../../client/kv/codec.ts";
import { timeOfStamp } from "../../../client/kv/ordered-ids.ts";
import { patiently } from "../../../client/session/preliminary-request.ts";
import { period } from "../../../shared/arguments/times.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import {
  type DebounceAttempt,
  type Debounced,
  type DebouncedCall,
  debounced,
  delayOf,
  type KeySubmissions,
} from "../../storage/debounce.ts";
import { absentTask, type StoredTask } from "../format/stage.ts";
import { encodeJson } from "../format/task/record.ts";
import { readTasks } from "../store/stored-task.ts";
import { commitKeyed, type KeyedSubmission } from "./commit.ts";
import { dependsOn } from "./dependency-cycles.ts";
import { type RelayOrder, readRelayOrder, retireMarkLease } from "./relay-order.ts";

export type DebouncedSubmission = KeyedSubmission<"debounce"> & DebouncedCall;
export type Submissions = KeySubmissions<DebouncedSubmission>;
type Write = (
  submission: DebouncedSubmission,
  attempt: DebounceAttempt,
  ofKey: Submissions,
) => Promise<Debounced | null>;

/** @param write see `debounced`; `collect.ts` has its own */
export function submitDebounced(submission: DebouncedSubmission, write: Write = replacePending): Promise<Debounced> {
  const { typeContext, options, receipt } = submission;
  if (options.queueMs !== undefined)
    period(delayOf(options) + options.queueMs, "tasks.submit", "queueMs plus the delay");
  // A submission with a receipt has a write of its own.
  const target = receipt === undefined ? typeContext : { ...typeContext, debounces: new Map() };
  return debounced(target, submission, (attempt, ofKey) => write(submission, attempt, ofKey));
}

async function replacePending(submission: DebouncedSubmission, attempt: DebounceAttempt): Promise<Debounced | null> {
  const ordering = readRelayOrder(submission);
  const order = ordering instanceof Promise ? await ordering : ordering;
  if (order.duplicateOf !== undefined) return { id: order.duplicateOf, isCollapsed: true };
  return await writePending(submission, attempt, await readPending(submission, attempt.marker), order);
}

/**
 * Writes the submission in the place of `pending`, or as a new task. Returns null if a comparison failed.
 * @param order see `relay-order.ts`; a submission that collects has only its receipt, if any
 */
export async function writePending(
  submission: DebouncedSubmission,
  attempt: DebounceAttempt,
  pending: StoredTask | null,
  order: RelayOrder | undefined,
): Promise<Debounced | null> {
  const { typeContext, job, options, ctx } = submission;
  const { deadlines } = typeContext.state;
  const { maxWaitMs, collect } = options.debounce;
  const id = pending?.id ?? job.id;
  const now = Math.ceil(typeContext.store.clock.wallClock());
  // The ID of a debounced task is generated, so it has the time of the first submission.
  const latest = maxWaitMs === undefined ? Number.POSITIVE_INFINITY : timeOfStamp(id) + maxWaitMs;
  const dueMs =
    (maxWaitMs ?? collect) === undefined
      ? undefined
      : Math.ceil(Math.max(Math.min(now + attempt.delayMs, latest), job.notBefore ?? 0, now + 1));
  const delayMs = dueMs === undefined ? attempt.delayMs : dueMs - now;
  const deadline = job.queueMs === undefined ? undefined : await deadlines.deadline(delayMs + job.queueMs, ctx);
  const { compare = [], success = [] } = order?.writesOf({ id, duplicate: pending !== null }) ?? {};
  const putMarker = delayMs > attempt.delayMs ? await attempt.putMarkerFor(delayMs) : attempt.putMarker;
  const extraOps = {
    compare: [attempt.isMarkerUnchanged, ...compare],
    success: [putMarker(encodeJson(id)), ...success],
  };
  const task = pending ?? absentTask(typeContext, id);
  const submitting = { task, deadline, dueMs, needsNoCapacity: pending !== null, extraOps };
  try {
    const isWritten = await commitKeyed(submission, { ...job, id }, { ...options, delayMs }, submitting);
    return isWritten ? { id, isCollapsed: pending !== null } : null;
  } catch (error) {
    if (hasCode(error, "LEASE_NOT_FOUND")) {
      deadlines.retire();
      retireMarkLease(submission);
    }
    throw error;
  }
}

/** Returns the task that the marker names, if the submission may still replace it. Only `collect` reads its message. */
export async function readPending(
  { typeContext, options: { after = [], debounce }, ctx }: DebouncedSubmission,
  marker: KeyValue | undefined,
): Promise<StoredTask | null> {
  if (marker === undefined) return null;
  return await patiently(typeContext.store, ctx, async () => {
    const id = String(decodeJson(marker.key, marker.value));
    const [task] = await readTasks(typeContext, [id], debounce.collect !== undefined, ctx);
    // The marker and the record are written together. A retry, reschedule or outcome has rewritten the record.
    if (task?.record.state !== "open" || task.recordKv.modRevision !== marker.modRevision) return null;
    const isDelayed = task.position === "delay" || task.position === "dependencies";
    if (!isDelayed || (task.record.dueMs ?? 0) <= typeContext.store.clock.wallClock()) return null;
    return (await dependsOn(typeContext, after, id, ctx)) ? null : task;
  });
}
