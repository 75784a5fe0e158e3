/** Reads when listed tasks were submitted. That of an unfinished task is only in its message, beside up to 64 KiB of input. */

import type { ReadOptions } from "../../../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import { decodeLenient } from "../../../queue/store/envelope.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { messageKeys } from "../../format/stage.ts";
import { decodeRecord } from "../../format/task/format.ts";
import type { OpenRecord } from "../../format/task/record.ts";
import { readFinishedHistory, readOpenHistory } from "../../store/history.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** A message can be at six keys, and etcd allows 128 operations in a transaction. */
const TASKS_PER_READ = 21;

/** The record from which each summary of an unfinished task was made. It locates the task's message. */
export const listedRecords: WeakMap<object, OpenRecord> = new WeakMap();

/** Adds the times of the unfinished ones among `tasks`, as far as this client may read them. */
export async function withSubmissionTimes<Summary extends { readonly id: string }>(
  typeContext: TaskTypeContext,
  tasks: readonly Summary[],
  options: ReadOptions,
): Promise<Summary[]> {
  const open = tasks.flatMap((task) => {
    const record = listedRecords.get(task);
    return record ? [{ id: task.id, places: [...messageKeys(typeContext, task.id, record).keys()] }] : [];
  });
  const times = new Map<string, number | undefined>();
  using ctx = new OperationContext(typeContext.store.clock, options);
  try {
    for (const batch of batchesOf(open, TASKS_PER_READ)) {
      const keys = batch.flatMap(({ places }) => places);
      const found = await readKeys(typeContext.store, keys, options);
      for (const { id, places } of batch) {
        const [kv] = places.flatMap((key) => found.get(key) ?? []);
        const stored = kv && decodeLenient(kv.key, kv.value, 0);
        // The task has moved on since its record was read.
        if (stored === undefined) times.set(id, await readSubmittedAt(typeContext, id, ctx));
        else if (stored.decodeError === null) times.set(id, stored.envelope.at);
      }
    }
  } catch (error) {
    if (!hasCode(error, "PERMISSION_DENIED", "MALFORMED")) throw error;
  }
  return tasks.map((task) => {
    const submittedAt = times.get(task.id);
    return submittedAt === undefined ? task : { ...task, submittedAt };
  });
}

export async function readSubmittedAt(
  typeContext: TaskTypeContext,
  id: string,
  ctx: OperationContext,
): Promise<number | undefined> {
  const [kv] = (await readKeys(typeContext.store, [typeContext.keys.record(id)], ctx)).values();
  if (kv === undefined) return undefined;
  const record = decodeRecord(kv.key, kv.value);
  if (record.state !== "open") return (await readFinishedHistory(typeContext, id, record, ctx)).submittedAt;
  return (await readOpenHistory(typeContext, id, record, ctx, { skipLargeInput: true })).submittedAt;
}
