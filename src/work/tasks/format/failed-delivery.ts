/**
 * A message of `tx.send` that its task has not received when it is done becomes a failed delivery, as if it had arrived
 * a moment later. See `../sending-tasks.ts`.
 */

import { hex } from "../../../client/kv/ordered-ids.ts";
import { isAbsent, putOp } from "../../../client/kv/requests.ts";
import { textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString, LeaseId, RequestOp } from "../../../shared/wire/kv.ts";
import { retained } from "./endings.ts";
import type { UnreceivedMessage } from "./steps/step-archive.ts";
import { followerIdOf, noticeOp } from "./task/ending-notice.ts";
import { encodeFinished, encodeHistory } from "./task/format.ts";
import type { TaskKeys } from "./task/keys.ts";
import { indexOps, MAX_LABELS, type TaskLabels } from "./task/labels.ts";
import type { Job } from "./task/record.ts";
import { RECIPIENT_LABEL, recipientLabelOf, type SendingInput } from "./task/sending-task.ts";
import { libraryText } from "./task/stored-text.ts";

export interface DoneRecipient extends Pick<Job, "id" | "labels"> {
  readonly messageId: ByteString;
}

/**
 * Returns the writes of a failed delivery, each for its own request. Repeating them changes nothing.
 * @param keys those of the sending type
 * @param follower that type's `whenEnded.failed`. The caller puts its `endingMarker` afterwards.
 */
export function failedDeliveryOps(
  keys: TaskKeys,
  recipient: DoneRecipient,
  message: UnreceivedMessage,
  lease: LeaseId,
  now: number,
  follower?: string,
): RequestOp[] {
  const id = `${recipient.messageId}-${message.number.toString(36)}`;
  const input: SendingInput = { name: message.name, id: message.id, value: textOf(message.value) };
  const labels = labelsOf(recipient, message);
  const whole = {
    input: JSON.stringify(input),
    key: recipient.id,
    labels,
    submittedAt: message.sentAt,
    finishedAt: now,
    follower: follower === undefined ? undefined : { type: follower, id: followerIdOf(follower, id) },
  };
  const chunks: RequestOp[] = [];
  const history = retained(whole, true, id, (at, part) =>
    chunks.push(putOp(keys.inputChunks(id) + hex(at, 4), part, lease)),
  );
  const reason = libraryText(
    `the task ${recipient.id} is done, and has not received the message ${JSON.stringify(message.name)} with ID ${JSON.stringify(message.id)}`,
  );
  const record = { state: "failed", reason, attempts: 0 } as const;
  const success = [
    putOp(keys.record(id), encodeFinished(record), lease),
    putOp(keys.history("failed", id), encodeHistory(history), lease),
    ...indexOps(keys, id, labels, undefined, lease),
    ...(follower === undefined ? [] : [noticeOp(keys, id, id, record, history)]),
  ];
  return [...chunks, { type: "txn", request: { compare: [isAbsent(keys.record(id))], success, failure: [] } }];
}

/** Those of `tx.send`, which an older message lacks, and as many of the recipient's as fit. */
function labelsOf({ id, labels: inherited = {} }: DoneRecipient, { labels: given }: UnreceivedMessage): TaskLabels {
  const own = { ...given, [RECIPIENT_LABEL]: recipientLabelOf(id) };
  const others = Object.entries(inherited).filter(([name]) => !Object.hasOwn(own, name));
  return Object.fromEntries([...Object.entries(own), ...others].slice(0, MAX_LABELS));
}
