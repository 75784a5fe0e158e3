/**
 * Keeps the messages of `tx.send` that have waited for a failed workflow from a later workflow with its ID.
 *
 * Only the first of them runs, and stores the checkpoint "waiting". A recipient whose record is newer than that checkpoint is
 * another workflow, because a retry keeps the record. No revision is stored, since a restore keeps only their order.
 */
import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { readNamed } from "../../../../client/kv/multi-read.ts";
import { readPages } from "../../../../client/kv/range-pages.ts";
import { getOp, prefixEnd, rangeRequest } from "../../../../client/kv/requests.ts";
import { encodeLimitKey } from "../../format/task/keys.ts";
import { libraryText } from "../../format/task/stored-text.ts";
import { changeTasks, type TaskChange } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { PAGE, readDelivery } from "../messages/pending-deliveries.ts";
import { finishUnclaimed } from "./finish-unclaimed.ts";

interface Waiting {
  /** The ID of the sending task that has the checkpoint. It holds its key's slot, so no other starts meanwhile. */
  readonly id: string;
  readonly recipientId: string;
}

/**
 * Returns null if the workflow still exists. Otherwise fails the tasks behind this one, apart from those that were sent
 * to a new workflow, and returns the reason.
 */
export async function failIfRecipientIsGone(
  recipient: TaskTypeContext,
  sending: TaskTypeContext,
  { id, recipientId }: Waiting,
  ctx: OperationContext,
): Promise<string | null> {
  const reads = {
    record: getOp(recipient.keys.record(recipientId), { keysOnly: true }),
    checkpoint: getOp(sending.keys.checkpoint(id), { keysOnly: true }),
  };
  const { record, checkpoint, revision } = await readNamed(recipient.store, reads, ctx);
  const createdAt = record.kvs[0]?.createRevision ?? revision + 1;
  if (createdAt <= (checkpoint.kvs[0]?.modRevision ?? revision)) return null;
  const reason = libraryText(
    `the message has waited for the failed task ${JSON.stringify(recipientId)} of type ${JSON.stringify(recipient.type)}, ` +
      "which was removed or has expired: retry this task to send it to a new one with that ID, or remove this task",
  );
  const fail: TaskChange = (task) =>
    task.stage === "blockedByKey"
      ? finishUnclaimed(sending, task, { state: "failed", reason, attempts: 0 }, ctx)
      : null;
  const options = { withSettings: true, onLeaseLost: () => sending.resultLeases.retire() };
  const backlog = sending.keys.keyed(encodeLimitKey(recipientId));
  const request = rangeRequest(backlog, { rangeEnd: prefixEnd(backlog), limit: PAGE, maxCount: 0 });
  for await (const { kvs } of readPages(sending.store, request, ctx)) {
    const stale = kvs.filter(({ createRevision }) => createRevision < createdAt);
    const deliveries = await Promise.all(stale.map((message) => readDelivery(sending, message, ctx)));
    const ids = deliveries.flatMap((delivery) => delivery?.id ?? []);
    await changeTasks(sending, ids, fail, ctx, options);
  }
  return reason;
}
