/** Wakes the tasks that hold a slot of their key, and that a worker has delayed until the key's limits allow a start. */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { textOfPart } from "../../../client/kv/names.ts";
import { prefixRange } from "../../../client/kv/requests.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { batchesOf } from "../../storage/bulk.ts";
import { scanRange } from "../admin/listing/record-scan.ts";
import type { Change } from "../format/events.ts";
import type { StoredTask } from "../format/stage.ts";
import { decodeSlot } from "../format/task/format.ts";
import { changeOf, changeTasks, readTasks, TASKS_PER_CHANGE } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

/** Waking reads the tasks' messages, which can be large. */
export const WAKE_BATCH_SIZE = 16;

/** Any other delay, such as a backoff or an operator's, is left alone. */
function waitsForKey({ record, position }: StoredTask): boolean {
  return position === "delay" && record.state === "open" && record.waitsForKey === true;
}

/** Wakes those of `ids` that still wait for their key. It takes at most `WAKE_BATCH_SIZE`. */
export async function wakeHolders(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  ctx: OperationContext,
): Promise<void> {
  const wake = (task: StoredTask): Change | null => {
    if (!waitsForKey(task)) return null;
    if (task.cancellation !== undefined) return changeOf(typeContext, task, { type: "wakeForCleanup" });
    return changeOf(typeContext, task, { type: "reschedule", delayMs: 0, priority: undefined });
  };
  await changeTasks(typeContext, ids, wake, ctx, { withValues: true });
}

/** Wakes the key's waiting tasks that are due only after `pausedUntil`, in Unix milliseconds. */
export async function wakeHoldersOf(
  typeContext: TaskTypeContext,
  limitKey: ByteString,
  pausedUntil: number,
  ctx: OperationContext,
): Promise<void> {
  const prefix = typeContext.keys.slots(limitKey);
  const isLate = (task: StoredTask): boolean =>
    waitsForKey(task) && task.record.state === "open" && (task.record.dueMs ?? 0) > pausedUntil;
  const pages = scanRange(typeContext.store, prefixRange(prefix), { maxPage: TASKS_PER_CHANGE }, () =>
    ctx.callOptions(),
  );
  for await (const { kvs } of pages) {
    // A slot that has been kept through a delay no longer locates its task.
    const ids = kvs.filter((kv) => decodeSlot(kv) === null).map(({ key }) => textOfPart(key.slice(prefix.length)));
    if (ids.length === 0) continue;
    const late = (await readTasks(typeContext, ids, false, ctx)).filter(isLate).map(({ id }) => id);
    for (const batch of batchesOf(late, WAKE_BATCH_SIZE)) await wakeHolders(typeContext, batch, ctx);
  }
}
