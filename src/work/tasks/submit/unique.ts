/**
 * Submits a task unless another one holds its unique key. It reads the key's marker and holder, and then writes the task and
 * a new marker in one transaction that compares the old one. A duplicate only reads, so it needs no capacity in the queue.
 * With `onConflict: "replace"`, that transaction cancels the holder instead.
 */

import { hasCode } from "../../../client/context/operation-context.ts";
import { describeNamed, keyPart } from "../../../client/kv/names.ts";
import { comparison } from "../../../client/kv/requests.ts";
import { period } from "../../../shared/arguments/times.ts";
import type { Compare, KeyValue } from "../../../shared/wire/kv.ts";
import { warnIfLasting } from "../../handlers/retried-errors.ts";
import { waitsForCapacity } from "../../queue/store/send-options.ts";
import { completeCancellations } from "../admin/changes/cancel.ts";
import { completeWithDescendants } from "../admin/repair/cancel-descendants.ts";
import { absentTask } from "../format/stage.ts";
import { decodeRecord } from "../format/task/format.ts";
import type { UniqueKey } from "../format/task/record.ts";
import { decodeMarker, holdsKey, replaceOps, type UniqueMarker } from "../format/unique-marker.ts";
import { uniqueLookups } from "../store/unique-lookups.ts";
import { commitKeyed, type KeyedSubmission } from "./commit.ts";
import { type RelayOrder, readRelayOrder, retireMarkLease } from "./relay-order.ts";
import { planReplacement } from "./replace.ts";

type UniqueSubmission = KeyedSubmission<"unique">;

/** Returns the ID of the task that makes this submission a duplicate, or null if it was stored. */
export async function submitUnique(submission: UniqueSubmission): Promise<string | null> {
  const { typeContext, options, ctx } = submission;
  if (options.unique.onConflict !== "replace") return await takeKey(submission);
  // A client's replacements of one key take turns, so that the last call wins.
  return await typeContext.state.replacements.run(options.unique.key, () => takeKey(submission), ctx);
}

async function takeKey(submission: UniqueSubmission): Promise<string | null> {
  const { typeContext, job, options, ctx } = submission;
  const { keys, state } = typeContext;
  const { id, queueMs, delayMs = 0 } = options;
  if (queueMs !== undefined) period(delayMs + queueMs, "tasks.submit", "queueMs plus delayMs");
  const unique: UniqueKey = {
    name: keyPart(options.unique.key, "a unique key"),
    until: options.unique.until,
    hasQueueTimeout: queueMs === undefined ? undefined : true,
    isReplaceable: options.unique.onConflict === "replace" || undefined,
  };
  const markerKey = keys.uniqueMarker(unique.name);
  const { deadlines, uniqueWrites: writes } = state;
  const lookups = (state.uniqueLookups ??= uniqueLookups(typeContext));
  // A call that fails on a full queue must not wait behind one that waits for capacity.
  const writeName = `${waitsForCapacity(options)} ${unique.name}`;
  let queueFull: unknown;

  const write = async (
    order: RelayOrder,
    conditions: readonly Compare[],
    holder: UniqueMarker | null,
    fields?: Partial<UniqueKey>,
  ): Promise<boolean> => {
    try {
      const deadline = queueMs === undefined ? undefined : await deadlines.deadline(delayMs + queueMs, ctx);
      const task = absentTask(typeContext, job.id, id !== undefined);
      const { compare, success } = order.writesOf({ id: job.id, duplicate: false });
      const extraOps = {
        compare: [...conditions, ...compare],
        success: unique.isReplaceable ? [...replaceOps(keys, unique.name, holder, job.id), ...success] : success,
      };
      const submitting = { task, deadline, needsNoCapacity: holder !== null, extraOps };
      return await commitKeyed(submission, { ...job, unique: { ...unique, ...fields } }, options, submitting);
    } catch (error) {
      // The task that has filled the queue may hold this key.
      if (hasCode(error, "QUEUE_FULL") && !ctx.isDone) queueFull = error;
      else if (hasCode(error, "LEASE_NOT_FOUND")) {
        deadlines.retire();
        retireMarkLease(submission);
      } else throw error;
      return false;
    }
  };

  for (;;) {
    const ordering = readRelayOrder(submission);
    const order = ordering instanceof Promise ? await ordering : ordering;
    const found = await lookups.read({ markerKey, id }, ctx);
    if (id !== undefined && found.has(keys.record(id))) return id;
    if (order.duplicateOf !== undefined) return order.duplicateOf;
    const marker = decodeMarker(found.get(markerKey));
    const holder = marker !== null && holdsKey(typeContext, marker, found) ? marker : null;
    if (holder !== null && unique.isReplaceable !== true) return holder.id;
    if (holder === null && queueFull !== undefined) throw queueFull;
    const record = holder === null ? undefined : found.get(keys.record(holder.id));
    const plan = holder && record && planReplacement(holder.id, record);
    // A replacement needs no capacity, so it does not wait behind a call that may.
    const earlier = holder === null ? writes.get(writeName) : undefined;
    if (earlier !== undefined) {
      await ctx.race(earlier);
      continue;
    }
    const isMarkerUnchanged = comparison(markerKey, { modRevision: found.get(markerKey)?.modRevision ?? 0 });
    const writing = write(order, [isMarkerUnchanged, ...(plan?.compare ?? [])], holder, plan?.fields);
    const forget = (): boolean => writes.delete(writeName);
    if (holder === null) writes.set(writeName, writing.then(forget, forget));
    if (!(await writing)) continue;
    if (holder !== null) await finishReplaced(submission, holder.id, record);
    return null;
  }
}

/** The submission has succeeded. If this fails, a worker of the type finishes the replaced task and its current children. */
async function finishReplaced(
  { typeContext, ctx }: UniqueSubmission,
  id: string,
  recordKv: KeyValue | undefined,
): Promise<void> {
  const record = recordKv && decodeRecord(recordKv.key, recordKv.value);
  const completing =
    record?.state === "open" && record.hasSteps
      ? completeWithDescendants(typeContext, id, ctx)
      : completeCancellations(typeContext, [id], ctx);
  await completing.catch((error: unknown) => {
    // A task's workers may write its children's types, even if this client may not.
    if (ctx.isDone || hasCode(error, "PERMISSION_DENIED")) return;
    warnIfLasting(
      typeContext.store.clock,
      describeNamed("task type", typeContext.type),
      "finish a replaced task",
      error,
    );
  });
}
