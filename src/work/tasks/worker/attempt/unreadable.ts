/**
 * Fails a task whose message cannot be read. Every move passes such a message on unchanged, so it ends here, under a claim.
 * It may be in another partition than its record says, because the partition is part of what cannot be read.
 */

import { hasCode, OperationContext } from "../../../../client/context/operation-context.ts";
import { textOfPart } from "../../../../client/kv/names.ts";
import { prefixRange } from "../../../../client/kv/requests.ts";
import type { Delivery } from "../../../queue/delivery/delivery.ts";
import { encodeStored } from "../../../queue/store/envelope.ts";
import { finishUnclaimed } from "../../admin/changes/finish-unclaimed.ts";
import { scanRange } from "../../admin/listing/record-scan.ts";
import type { StoredTask, Task } from "../../format/stage.ts";
import { isRecordOf, taskIdOf } from "../../format/task/format.ts";
import { readTasks } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { warnAboutParent } from "./finish.ts";

export interface UnreadableTask {
  readonly id: string;
  readonly reason: string;
  readonly attempts: number;
}

/** Returns null, and leaves the message held, if it belongs to no unfinished task. */
export async function failUnreadable(
  typeContext: TaskTypeContext,
  delivery: Delivery<null>,
  problem: string,
): Promise<UnreadableTask | null> {
  using ctx = new OperationContext(typeContext.store.clock, { signal: delivery.signal });
  const found = await findTask(typeContext, delivery, ctx);
  if (found?.record.state !== "open") return null;
  const { id, record: open } = found;
  const { key, createRevision, stored, messageId } = delivery.stored;
  const message = { key, createRevision, value: encodeStored(stored) };
  const reason = `${problem}; its bytes are kept at ${typeContext.layout.dead(messageId)}; remove() the task and submit it again`;
  const record = {
    state: "failed",
    reason: typeContext.codec.cipher.storeText(reason),
    attempts: delivery.attempt - 1,
  } as const;
  const fail = async (parent: typeof open.parent): Promise<void> => {
    const task: Task = { ...found, position: "held", message, record: { ...open, parent } };
    const change = await finishUnclaimed(typeContext, task, record, ctx);
    if (change !== null) await delivery.settleWith(change);
  };
  try {
    await fail(open.parent);
  } catch (error) {
    if (hasCode(error, "LEASE_NOT_FOUND")) typeContext.resultLeases.retire();
    if (!hasCode(error, "PERMISSION_DENIED") || open.parent === undefined) throw error;
    await fail(undefined);
    warnAboutParent(typeContext, { id, parent: open.parent });
  }
  return { id, reason, attempts: record.attempts };
}

/** Reads the records of all unfinished tasks, page by page, if the message no longer names its task. */
async function findTask(
  typeContext: TaskTypeContext,
  { stored: { stored, messageId } }: Delivery<null>,
  ctx: OperationContext,
): Promise<StoredTask | undefined> {
  const { store, keys } = typeContext;
  const read = async (id: string): Promise<StoredTask | undefined> =>
    (await readTasks(typeContext, [id], false, ctx)).find(({ recordKv }) => isRecordOf(recordKv.value, messageId));
  const named = taskIdOf(stored);
  // A damaged ID may not be a valid one.
  const task = named === undefined ? undefined : await read(named).catch(() => undefined);
  if (task !== undefined) return task;
  for await (const { kvs } of scanRange(store, prefixRange(keys.records), { state: "open" }, () => ctx.callOptions())) {
    const kv = kvs.find(({ value }) => isRecordOf(value, messageId));
    if (kv !== undefined) return await read(textOfPart(kv.key.slice(keys.records.length)));
  }
  return undefined;
}
