/**
 * Submits a task unless another one holds its unique key. It reads the key's marker and holder, and then writes the task and
 * a new marker in one transaction that compares the old one. A duplicate only reads, so it needs no capacity in the queue.
 */
import { period } from "../../../../../shared/arguments/times.ts";
import type { Compare } from "../../../../../shared/wire/kv.ts";
import { hasCode, type OperationContext } from "../../../../context/operation-context.ts";
import { keyPart } from "../../../../kv/names.ts";
import { comparison } from "../../../../kv/requests.ts";
import { waitsForCapacity } from "../../../queue/store/send-options.ts";
import { absentTask } from "../../format/stage.ts";
import type { Job, UniqueKey } from "../../format/task/record.ts";
import { decodeMarker, holdsKey } from "../../format/unique-marker.ts";
import type { SubmitOptions } from "../../store/options/options.ts";
import type { UniqueOptions } from "../../store/options/unique-options.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { uniqueLookups } from "../../store/unique-lookups.ts";

/** Returns the ID of the task that makes this submission a duplicate, or null if it was stored. */
export async function submitUnique(
  typeContext: TaskTypeContext,
  submitted: Job,
  options: SubmitOptions & { readonly unique: UniqueOptions },
  enqueue: TaskTypeContext["enqueue"],
  ctx: OperationContext,
): Promise<string | null> {
  const { keys, state } = typeContext;
  const { id, queueMs, delayMs = 0 } = options;
  if (queueMs !== undefined) period(delayMs + queueMs, "tasks.submit", "queueMs plus delayMs");
  const unique: UniqueKey = {
    name: keyPart(options.unique.key, "a unique key"),
    until: options.unique.until,
    hasQueueTimeout: queueMs === undefined ? undefined : true,
  };
  const job = { ...submitted, unique };
  const markerKey = keys.uniqueMarker(unique.name);
  const { deadlines, uniqueWrites: writes } = state;
  const lookups = (state.uniqueLookups ??= uniqueLookups(typeContext));
  // A call that fails on a full queue must not wait behind one that waits for capacity.
  const writeName = `${waitsForCapacity(options)} ${unique.name}`;
  let queueFull: unknown;

  const write = async (isMarkerUnchanged: Compare): Promise<boolean> => {
    try {
      const deadline = queueMs === undefined ? undefined : await deadlines.deadline(delayMs + queueMs, ctx);
      const task = absentTask(typeContext, job.id, id !== undefined);
      return await enqueue(job, options, { task, deadline, extraOps: { compare: [isMarkerUnchanged], success: [] } });
    } catch (error) {
      // The task that has filled the queue may hold this key.
      if (hasCode(error, "QUEUE_FULL") && !ctx.isDone) queueFull = error;
      else if (hasCode(error, "LEASE_NOT_FOUND") && queueMs !== undefined) deadlines.retire();
      else throw error;
      return false;
    }
  };

  for (;;) {
    const found = await lookups.read({ markerKey, id }, ctx);
    if (id !== undefined && found.has(keys.record(id))) return id;
    const marker = decodeMarker(found.get(markerKey));
    if (marker !== null && holdsKey(typeContext, marker, found)) return marker.id;
    if (queueFull !== undefined) throw queueFull;
    const earlier = writes.get(writeName);
    if (earlier !== undefined) {
      await ctx.race(earlier);
      continue;
    }
    const writing = write(comparison(markerKey, { modRevision: found.get(markerKey)?.modRevision ?? 0 }));
    const forget = (): boolean => writes.delete(writeName);
    writes.set(writeName, writing.then(forget, forget));
    if (await writing) return null;
  }
}
