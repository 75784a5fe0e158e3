/** The stored form of the tasks of `tx.send` and the relays of `tx.submit`; see `../../sending-tasks.ts` and `../../submit/relay.ts`. */

import { putOp } from "../../../../client/kv/requests.ts";
import { murmur53 } from "../../../../client/placement/murmur3.ts";
import { byteStringOfText } from "../../../../shared/wire/byte-string.ts";
import type { ByteString, RequestOp } from "../../../../shared/wire/kv.ts";
import type { TaskKeys } from "./keys.ts";
import { encodeJson } from "./record.ts";

const SUFFIX = "/tx.send";
const RELAY_SUFFIX = "/tx.submit";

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

/** Returns the type of the relays that submit tasks of `type`. */
export function submittingTypeOf(type: string): string {
  return type + RELAY_SUFFIX;
}

export function isSubmittingType(type: string): boolean {
  return type.endsWith(RELAY_SUFFIX);
}

/** The inverse of `sendingTypeOf` and `submittingTypeOf`. Returns undefined for any other type. */
export function recipientTypeOf(type: string): string | undefined {
  const suffix = [SUFFIX, RELAY_SUFFIX].find((each) => type.endsWith(each));
  return suffix && type.slice(0, -suffix.length);
}

/** The result of the task that `tx.submit` returns with `debounce` or `unique`, once that has made the submission. */
export interface RelayedSubmission {
  /** The ID of the submitted task, or of the one that it has joined or found holding its key. */
  readonly id: string;
  /** As in the handle that `submit` returns. */
  readonly duplicate: boolean;
}

/** Returns the `key` of a relay, which orders the submissions of one debounce key or unique key. */
export function relayKeyFor({
  debounce,
  unique,
}: Partial<Record<"debounce" | "unique", { readonly key: string }>>): string {
  return unique === undefined ? `debounce:${debounce?.key ?? ""}` : `unique:${unique.key}`;
}

/** Encodes that key as `encodeLimitKey` does. It is not validated, because a plain submission's may be too long for a relay. */
export function encodedRelayKey(options: Parameters<typeof relayKeyFor>[0]): ByteString {
  return encodeURIComponent(relayKeyFor(options));
}

/** The last submission of a key that has passed waiting relays. */
export interface RelayMark {
  /** The task that it has submitted. */
  readonly id: string;
  /** The revision of the last plain replacement that has done so, or 0. Absent if that is this submission. */
  readonly replacedAt?: number;
  /** The ID of its own lease. A restore gives it another, and new revisions, which makes the mark void. */
  readonly lease: string;
}

/** Stores a relay's outcome as its checkpoint. */
export function receiptOp(keys: TaskKeys, id: string, outcome: RelayedSubmission): RequestOp {
  return putOp(keys.checkpoint(id), encodeJson(outcome));
}

/** Whether a relay's checkpoint is its outcome. Before that, it is a string. */
export function isReceipt(checkpoint: ByteString | undefined): boolean {
  return checkpoint?.startsWith("{") === true;
}
