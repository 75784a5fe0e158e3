/**
 * The stored format of a topic message: one line of JSON metadata, followed by the payload.
 *
 *     {"k":"customer 7"}\n<payload>
 *
 * If the metadata has `c` and `t`, the payload is stored separately in `c` chunks under the message ID `t`.
 */

import { hasCode } from "../../client/context/operation-context.ts";
import { malformed } from "../../client/kv/errors.ts";
import type { QuorateError } from "../../errors.ts";
import { byteStringOfText, textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";

/** A message's metadata. `k` is its partition key, and `h` its headers. */
export interface TopicEnvelope {
  readonly k?: string;
  readonly h?: Readonly<Record<string, string>>;
  /** The number of chunks. `t` is the message ID under which they are stored. */
  readonly c?: number;
  readonly t?: string;
  /** Set on a dead letter: the reason, the time in Unix milliseconds, and the number of attempts. */
  readonly dead?: { readonly reason: string; readonly at: number; readonly attempts: number };
}

export interface TopicRecord {
  readonly envelope: TopicEnvelope;
  /** Empty if the payload is stored in chunks. */
  readonly payload: ByteString;
  /** The decoding error if the stored value is malformed, or else null. */
  readonly decodeError: QuorateError | null;
}

export function encodeRecord(envelope: TopicEnvelope, payload: ByteString): ByteString {
  return `${byteStringOfText(JSON.stringify(envelope))}\n${payload}`;
}

/**
 * Decodes a stored message. A malformed value is returned as the payload, with an empty envelope and `decodeError` set.
 */
export function decodeRecord(key: ByteString, value: ByteString): TopicRecord {
  try {
    return { ...parseRecord(key, value), decodeError: null };
  } catch (error) {
    if (!hasCode(error, "MALFORMED")) throw error;
    return { envelope: {}, payload: value, decodeError: error };
  }
}

function parseRecord(key: ByteString, value: ByteString): Omit<TopicRecord, "decodeError"> {
  const end = value.indexOf("\n");
  try {
    const envelope = JSON.parse(textOf(value.slice(0, end))) as TopicEnvelope | null;
    if (end > 0 && typeof envelope === "object" && envelope !== null)
      return { envelope, payload: value.slice(end + 1) };
  } catch (error) {
    throw malformed(`the message at ${key}`, error);
  }
  throw malformed(`the message at ${key}`);
}
