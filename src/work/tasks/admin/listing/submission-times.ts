/** Reads when listed tasks were submitted. That of an unfinished task is only in its message. */

import type { ReadOptions } from "../../../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import { decodeLenient } from "../../../queue/store/envelope.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { messageKeys } from "../../format/stage.ts";
import { decodeRecord } from "../../format/task/format.ts";
import { readFinishedHistory, readOpenHistory } from "../../store/history.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import type { ExaminedTask } from "./match.ts";

/** A message can be at six keys, and etcd allows 128 operations in a transaction. */
const TASKS_PER_READ = 21;

/** Returns the times of the unfinished ones among `tasks`, by ID, as far as this client may read them. */
export async function readSubmissionTimes(
  typeContext: TaskTypeContext,
  tasks: readonly ExaminedTask[],
  options: ReadOptions,
): Promise<ReadonlyMap<string, number | undefined>> {
  const open = tasks.flatMap(({ id, record }) =>
    record.state === "open" ? [{ id, places: [...messageKeys(typeContext, id, record).keys()] }] : [],
  );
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
  return times;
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
