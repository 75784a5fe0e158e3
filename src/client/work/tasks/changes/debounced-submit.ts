/**
 * Submits a task that replaces the pending one with the same debounce key. The marker holds that task's ID. The task keeps
 * its ID, so the handles of all submissions resolve, and gets a new message.
 */

import { period } from "../../../../shared/arguments/times.ts";
import type { KeyValue, RequestOp } from "../../../../shared/wire/kv.ts";
import { hasCode, type OperationContext } from "../../../context/operation-context.ts";
import { decodeJson } from "../../../kv/codec.ts";
import { isAbsent } from "../../../kv/requests.ts";
import { type DebounceAttempt, type Debounced, type DebouncedOptions, debounced, delayOf } from "../../debounce.ts";
import type { ExtraOps } from "../../queue/sender.ts";
import { encodeJson, type Job } from "../state/record.ts";
import type { TaskReference } from "../store/dependencies.ts";
import type { SubmitOptions } from "../store/options.ts";
import { readTasks, type StoredTask } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { dependsOn } from "./dependency-cycles.ts";
import { queueTimeoutsOf } from "./queue-timeouts.ts";
import { clearOps } from "./remove.ts";

/** Writes a task's message and record. Returns false if a comparison failed. */
export type Enqueue = (
  job: Job,
  options: SubmitOptions,
  extraOps: ExtraOps,
  isReplacement: boolean,
) => Promise<boolean>;

export function submitDebounced(
  typeContext: TaskTypeContext,
  submitted: Job,
  options: SubmitOptions & DebouncedOptions,
  enqueue: Enqueue,
  ctx: OperationContext,
): Promise<Debounced> {
  const { keys } = typeContext;
  const { after = [] } = options;
  if (options.queueMs !== undefined)
    period(delayOf(options) + options.queueMs, "tasks.submit", "queueMs plus the delay");
  const timeouts = queueTimeoutsOf(typeContext);
  // Copy the input, which the caller may modify while the submission waits.
  const job = JSON.parse(JSON.stringify(submitted)) as Job;
  const write = async ({
    delayMs,
    marker,
    isMarkerUnchanged,
    putMarker,
  }: DebounceAttempt): Promise<Debounced | null> => {
    const pending = marker === undefined ? null : await readPending(typeContext, marker, after, ctx);
    const id = pending?.id ?? job.id;
    const success = [putMarker(encodeJson(id))];
    if (job.queueMs !== undefined) success.push(await timeouts.startOp(id, delayMs + job.queueMs, ctx));
    // A transaction cannot both delete and put a key.
    const rewritten = [
      ...(job.queueMs === undefined ? [] : [keys.queueTimeout(id)]),
      ...(after.length === 0 ? [] : [keys.blocked(id), keys.blockedMessage(id)]),
    ];
    const isObsolete = (op: RequestOp): boolean => op.type === "deleteRange" && !rewritten.includes(op.request.key);
    if (pending !== null) success.push(...clearOps(typeContext, pending).filter(isObsolete));
    const compare = [isMarkerUnchanged, ...(pending?.unchanged ?? [isAbsent(keys.record(id))])];
    try {
      const isWritten = await enqueue({ ...job, id }, { ...options, delayMs }, { compare, success }, pending !== null);
      return isWritten ? { id, isCollapsed: pending !== null } : null;
    } catch (error) {
      if (hasCode(error, "LEASE_NOT_FOUND")) timeouts.retire();
      throw error;
    }
  };
  return debounced(typeContext, options, write, ctx);
}

/** Returns the task that the marker names, if a submission with the dependencies `after` may still replace it. */
async function readPending(
  typeContext: TaskTypeContext,
  marker: KeyValue,
  after: readonly TaskReference[],
  ctx: OperationContext,
): Promise<StoredTask | null> {
  const id = String(decodeJson(marker.key, marker.value));
  const [task] = await readTasks(typeContext, [id], false, ctx);
  // The marker and the record are written together. A retry, reschedule or outcome has rewritten the record.
  if (task?.record.state !== "open" || task.recordKv.modRevision !== marker.modRevision) return null;
  const isDelayed = task.message?.waitsFor === "delay" || task.message?.waitsFor === "dependencies";
  if (!isDelayed || (task.record.dueMs ?? 0) <= typeContext.store.clock.wallClock()) return null;
  return (await dependsOn(typeContext, after, id, ctx)) ? null : task;
}
