/** The stored form of the tasks that deliver the messages of `tx.send`; see `../../sending-tasks.ts`. */

import { byteStringOfText } from "../../../../../shared/wire/byte-string.ts";
import { murmur53 } from "../../../../placement/murmur3.ts";

const SUFFIX = "/tx.send";

/** The stored checkpoint of a task that has delivered its message. */
export const SENT = '"sent"';

/** The label by which a purge finds the messages to the tasks that it deletes. */
export const RECIPIENT_LABEL = "quorate.recipient";

/** Returns that label's value. It is a hash, because an ID can be longer than a label. */
export function recipientLabelOf(id: string): string {
  return murmur53(byteStringOfText(id), 0).toString(36);
}

/** The input of a sending task. The task's `key` is the recipient's ID. */
export interface SendingInput {
  readonly name: string;
  /** The message's ID; default: the task's. */
  readonly id?: string | undefined;
  /** The text of the message's stored value, as the recipient's type has encoded and encrypted it. */
  readonly value: string;
}

/** Returns the type of the tasks that send messages to the tasks of `type`. */
export function sendingTypeOf(type: string): string {
  return type + SUFFIX;
}

/** The inverse of `sendingTypeOf`. Returns undefined for any other type. */
export function recipientTypeOf(type: string): string | undefined {
  return type.endsWith(SUFFIX) ? type.slice(0, -SUFFIX.length) : undefined;
}
