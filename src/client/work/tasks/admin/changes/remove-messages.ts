/** Deletes the tasks of `tx.send` together with their recipients, whose data they hold; see `../../sending-tasks.ts`. */
import type { OperationContext } from "../../../../context/operation-context.ts";
import { getPrefixOp, readNamed } from "../../../../kv/multi-read.ts";
import { textOfPart } from "../../../../kv/names.ts";
import { getOp } from "../../../../kv/requests.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { knownHistory } from "../../format/task/format.ts";
import { RECIPIENT_LABEL, recipientLabelOf, sendingTypeOf } from "../../format/task/sending-task.ts";
import { changeTasks, TASKS_PER_CHANGE, type TaskChange } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { removal } from "./remove.ts";

/**
 * Leaves the messages to those of the tasks that still exist, and any that a worker is delivering.
 * @param ids at most `TASKS_PER_CHANGE`
 * @param revision later messages are meant for a new task with the same ID
 */
export async function removeMessagesTo(
  recipient: TaskTypeContext,
  ids: readonly string[],
  revision: number,
  ctx: OperationContext,
): Promise<void> {
  if (ids.length === 0) return;
  const sending = recipient.otherType(sendingTypeOf(recipient.type));
  const reads = {
    records: ids.map((id) => getOp(recipient.keys.record(id), { keysOnly: true })),
    entries: ids.map((id) =>
      getPrefixOp(sending.keys.labelled(RECIPIENT_LABEL, recipientLabelOf(id)), { keysOnly: true }),
    ),
  };
  const { records, entries } = await readNamed(recipient.store, reads, ctx);
  const removed = new Set<string | undefined>(ids.filter((_, at) => records[at]?.kvs.length === 0));
  const found = entries.flatMap(({ kvs }) => kvs.map(({ key }) => textOfPart(key.slice(key.lastIndexOf("/") + 1))));
  const change: TaskChange = (task) =>
    task.recordKv.createRevision <= revision && removed.has(knownHistory(task.record, task.history).key)
      ? removal(sending, task, ctx)
      : null;
  for (const batch of batchesOf(found, TASKS_PER_CHANGE)) await changeTasks(sending, batch, change, ctx);
}
