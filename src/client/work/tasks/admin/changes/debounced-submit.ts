/**
 * Submits a task that replaces the pending one with the same debounce key. The marker holds that task's ID. The task keeps
 * its ID, so the handles of all submissions resolve, and gets a new message.
 */

import { period } from "../../../../../shared/arguments/times.ts";
import type { KeyValue } from "../../../../../shared/wire/kv.ts";
import { hasCode, type OperationContext } from "../../../../context/operation-context.ts";
import { decodeJson } from "../../../../kv/codec.ts";
import { patiently } from "../../../../session/preliminary-request.ts";
import {
  type DebounceAttempt,
  type Debounced,
  type DebouncedOptions,
  debounced,
  delayOf,
} from "../../../storage/debounce.ts";
import { absentTask, type StoredTask } from "../../format/stage.ts";
import { encodeJson, type Job, type TaskReference } from "../../format/task/record.ts";
import type { SubmitOptions } from "../../store/options/options.ts";
import { readTasks } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { dependsOn } from "./dependency-cycles.ts";

export function submitDebounced(
  typeContext: TaskTypeContext,
  job: Job,
  options: SubmitOptions & DebouncedOptions,
  enqueue: TaskTypeContext["enqueue"],
  ctx: OperationContext,
): Promise<Debounced> {
  const { after = [] } = options;
  if (options.queueMs !== undefined)
    period(delayOf(options) + options.queueMs, "tasks.submit", "queueMs plus the delay");
  const { deadlines } = typeContext.state;
  const write = async ({
    delayMs,
    marker,
    isMarkerUnchanged,
    putMarker,
  }: DebounceAttempt): Promise<Debounced | null> => {
    const pending =
      marker === undefined
        ? null
        : await patiently(typeContext.store, ctx, () => readPending(typeContext, marker, after, ctx));
    const id = pending?.id ?? job.id;
    const deadline = job.queueMs === undefined ? undefined : await deadlines.deadline(delayMs + job.queueMs, ctx);
    const extraOps = { compare: [isMarkerUnchanged], success: [putMarker(encodeJson(id))] };
    const task = pending ?? absentTask(typeContext, id);
    try {
      const isWritten = await enqueue({ ...job, id }, { ...options, delayMs }, { task, deadline, extraOps });
      return isWritten ? { id, isCollapsed: pending !== null } : null;
    } catch (error) {
      if (hasCode(error, "LEASE_NOT_FOUND")) deadlines.retire();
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
  const isDelayed = task.position === "delay" || task.position === "dependencies";
  if (!isDelayed || (task.record.dueMs ?? 0) <= typeContext.store.clock.wallClock()) return null;
  return (await dependsOn(typeContext, after, id, ctx)) ? null : task;
}
