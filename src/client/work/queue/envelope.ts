/**
 * A message as it is stored: a line of JSON about it, then its payload.
 *
 *     {"l":3,"p":5,"at":1700000000000, …}\n<payload>        with `c`: the payload is in so many chunks instead
 */
import type { QuorateError } from "../../../errors.ts";
import { byteStringOfText, textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { hasCode } from "../../context/operation-context.ts";
import { malformed } from "../../kv/errors.ts";

/** What is known of a message beside its payload. */
export interface Envelope {
  /** Its lane. */
  readonly l: number;
  /** Its priority. */
  readonly p: number;
  /** When it was sent; ms of Unix time, by the sender's clock. */
  readonly at: number;
  /** The key of its line. */
  readonly k?: string;
  /** The sender's id. */
  readonly i?: string;
  /** Chunks. */
  readonly c?: number;
  readonly h?: Readonly<Record<string, string>>;
  /** Of a dead letter: why, when, how often it was begun. */
  readonly dead?: { readonly reason: string; readonly at: number; readonly attempts: number };
}

export interface Stored {
  readonly envelope: Envelope;
  /** Empty if it is in chunks. */
  readonly payload: ByteString;
}

/** A message as it is, or what can be kept of something that is none, and why. */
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

/** For those who must get rid of whatever they find: what others wrote there is a payload without an envelope. */
export function decodeLenient(key: ByteString, value: ByteString, partition: number): DecodedMessage {
  try {
    const { envelope, payload } = decodeStored(key, value);
    return { envelope, payload, decodeError: null };
  } catch (error) {
    if (!hasCode(error, "MALFORMED")) throw error;
    return { envelope: { l: partition, p: 0, at: 0 }, payload: value, decodeError: error as QuorateError };
  }
}
