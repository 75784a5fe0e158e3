/**
 * A message of a topic as it is stored: a line of JSON about it, then its payload.
 *
 *     {"k":"customer 7"}\n<payload>        with `c` and `t`: the payload is in so many chunks of that name instead
 */
import type { QuorateError } from "../../../errors.ts";
import { byteStringOfText, textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { hasCode } from "../../context/operation-context.ts";
import { malformed } from "../../kv/errors.ts";

/** What is known of a message beside its payload. */
export interface TopicEnvelope {
  readonly k?: string;
  readonly h?: Readonly<Record<string, string>>;
  /** Chunks, and their name. */
  readonly c?: number;
  readonly t?: string;
  /** Of a dead letter: why, when, how often it was begun. */
  readonly dead?: { readonly reason: string; readonly at: number; readonly attempts: number };
}

export interface TopicRecord {
  readonly envelope: TopicEnvelope;
  /** Empty if it is in chunks. */
  readonly payload: ByteString;
  /** Why it is none. */
  readonly decodeError: QuorateError | null;
}

export function encodeRecord(envelope: TopicEnvelope, payload: ByteString): ByteString {
  return `${byteStringOfText(JSON.stringify(envelope))}\n${payload}`;
}

/** What others wrote there is a payload without an envelope, and has a fault. */
export function decodeRecord(key: ByteString, value: ByteString): TopicRecord {
  try {
    return { ...parseRecord(key, value), decodeError: null };
  } catch (error) {
    if (!hasCode(error, "MALFORMED")) throw error;
    return { envelope: {}, payload: value, decodeError: error as QuorateError };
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
