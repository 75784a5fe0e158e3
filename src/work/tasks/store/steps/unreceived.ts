/**
 * Reports the messages that a done or cancelled task never received. Its archive lists them, except late ones: those
 * that its finish did not see. A late message stays in the mailbox until a worker's resumer moves it to a list.
 */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { decodeJson } from "../../../../client/kv/codec.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import { getOp, prefixEnd } from "../../../../client/kv/requests.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import { type LateMessages, lateMessagesKey, MAX_LATE_MESSAGES } from "../../format/steps/step-archive.ts";
import { PATHS, type PendingMessage, pendingIn } from "../../format/steps/step-format.ts";
import type { TaskTypeContext } from "../type-context.ts";

/** Warns once for each task type. */
export function warnUnreceived(
  { type, store }: TaskTypeContext,
  id: string,
  messages: readonly PendingMessage[],
): void {
  const [first] = messages;
  if (first === undefined) return;
  const subject = `task ${JSON.stringify(type)}: a message was never received`;
  logOf(store.clock).warnOnce(
    `${subject}: the task ${id} ended with ${messages.length} pending, ` +
      `the oldest named ${JSON.stringify(first.name)} with ID ${JSON.stringify(first.id)}; ` +
      "status({ details: true }) lists them as pendingMessages. " +
      "Send them to another task, or end the handler with task.continueWith(), which keeps them",
    "QUORATE_MESSAGE_NOT_RECEIVED",
    subject,
  );
}

export async function readLateMessages(
  { store, keys }: TaskTypeContext,
  id: string,
  ctx: OperationContext,
): Promise<readonly PendingMessage[]> {
  const [root, record, list] = [keys.steps(id), keys.record(id), lateMessagesKey(keys, id)];
  const mailbox = root + PATHS.allMessages;
  const reads = [
    getOp(record, { keysOnly: true }),
    getOp(list),
    getOp(mailbox, { rangeEnd: prefixEnd(mailbox), limit: MAX_LATE_MESSAGES }),
  ];
  const found = await readKeys(store, reads, ctx);
  const listKv = found.get(list);
  const listed = listKv && (decodeJson(list, listKv.value) as LateMessages);
  if (listed !== undefined && listed.revision === found.get(record)?.modRevision) return listed.messages;
  const kvs = [...found.values()].filter(({ key }) => key.startsWith(mailbox));
  return pendingIn(new Map(kvs.map(({ key, value }) => [key.slice(root.length), value])));
}
