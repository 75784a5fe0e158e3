/**
 * The stored format of a message: one line of JSON metadata, followed by the payload.
 *
 *     {"l":3,"p":5,"at":1700000000000, …}\n<payload>
 *
 * If the metadata has a `c` field, the payload is stored in that many chunks instead.
 */

import { hasCode } from "../../../client/context/operation-context.ts";
import { malformed } from "../../../client/kv/errors.ts";
import type { QuorateError } from "../../../errors.ts";
import { byteStringOfText, textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";

/** A message's metadata. The field names are part of the stored format. */
export interface Envelope {
  /** Partition. */
  readonly l: number;
  /** Priority. */
  readonly p: number;
  /** When the message was sent, in Unix milliseconds by the sender's clock. */
  readonly at: number;
  /** Message group key. */
  readonly k?: string;
  /** Deduplication ID. */
  readonly i?: string;
  /** Number of payload chunks. */
  readonly c?: number;
  /** The encoded limit key of a task that gets a ticket when it returns; see `return-ticket.ts`. */
  readonly t?: ByteString | undefined;
  /** Headers. */
  readonly h?: Readonly<Record<string, string>>;
  /** Set on a dead letter: the reason, the time in Unix milliseconds, and the number of attempts. */
  readonly dead?: { readonly reason: string; readonly at: number; readonly attempts: number };
}

export interface Stored {
  readonly envelope: Envelope;
  /** Empty if the payload is stored in chunks. */
  readonly payload: ByteString;
}

/** The result of `decodeLenient`. If the value is malformed, `decodeError` is set and `payload` is the raw value. */
export interface DecodedMessage extends Stored {
  readonly decodeError: QuorateError | null;
}

export function encodeStored({ envelope, payload }: Stored): ByteString {
  return `${byteStringOfText(JSON.stringify(envelope))}\n${payload}`;
}

/** @throws QuorateError `MALFORMED` */
export function decodeStored(key: ByteString, value: ByteString): Stored {
  const end = value.indexOf("\n");
  try {
    const envelope = JSON.parse(textOf(value.slice(0, end))) as Partial<Envelope> | null;
    if (end > 0 && Number.isSafeInteger(envelope?.l) && Number.isSafeInteger(envelope?.p)) {
      return { envelope: envelope as Envelope, payload: value.slice(end + 1) };
    }
  } catch (error) {
    throw malformed(`the message at ${key}`, error);
  }
  throw malformed(`the message at ${key}`);
}

/**
 * Like `decodeStored`, but returns a malformed value as a payload with a default envelope, so that it can be
 * dead-lettered.
 */
export function decodeLenient(key: ByteString, value: ByteString, partition: number): DecodedMessage {
  try {
    const { envelope, payload } = decodeStored(key, value);
    return { envelope, payload, decodeError: null };
  } catch (error) {
    if (!hasCode(error, "MALFORMED")) throw error;
    return { envelope: { l: partition, p: 0, at: 0 }, payload: value, decodeError: error };
  }
}
