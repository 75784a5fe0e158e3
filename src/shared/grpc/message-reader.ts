/**
 * Parses gRPC messages from the bytes of a stream, however they are chunked (gRPC over HTTP/2,
 * "Length-Prefixed-Message").
 */
import { uint32At } from "./http2/frames.ts";
import { PartialMessage, PREFIX_BYTES } from "./partial-message.ts";

/** Receives the messages of one direction of a call. */
export interface MessageConsumer {
  /** False if all further input is to be discarded. */
  readonly wantsMessages: boolean;
  /**
   * Validates the compression flag and length of a message. If it returns false, `wantsMessages` is false from then on.
   */
  acceptsPrefix(flag: number, length: number): boolean;
  /**
   * Adds `bytes`, which may be negative, to the memory used by a partial message. Returns false if that exceeds a
   * limit, and `wantsMessages` is false from then on.
   */
  addBufferedBytes(bytes: number): boolean;
  /** Reports that `bytes` bytes of the current message are still missing. */
  expectBytes(bytes: number): void;
  /** Receives a complete message. */
  consumeMessage(message: Uint8Array): void;
}

/**
 * Parses `bytes` from `from` up to `to`, and passes each complete message to the consumer.
 * @param pending the result of the previous call for this stream
 * @returns the incomplete last message, or null if there is none or the consumer wants no more messages
 */
export function readMessages(
  consumer: MessageConsumer,
  pending: PartialMessage | null,
  bytes: Uint8Array,
  from: number,
  to: number,
): PartialMessage | null {
  let at = from;
  if (pending !== null) {
    at = continueMessage(consumer, pending, bytes, at, to);
    if (!consumer.wantsMessages) return null;
    if (at < 0) return pending;
  }
  // Messages that lie entirely within the chunk are not copied.
  while (to - at >= PREFIX_BYTES) {
    const length = uint32At(bytes, at + 1);
    const end = at + PREFIX_BYTES + length;
    if (end > to) break;
    if (!consumer.acceptsPrefix(bytes[at] ?? 0, length)) return null;
    consumer.consumeMessage(bytes.subarray(at + PREFIX_BYTES, end));
    if (!consumer.wantsMessages) return null;
    at = end;
  }
  if (at >= to) return null;
  const partial = new PartialMessage();
  continueMessage(consumer, partial, bytes, at, to);
  return consumer.wantsMessages ? partial : null;
}

/**
 * Appends to a partial message, and delivers it if it is complete. Returns the offset of the next message, or
 * `INCOMPLETE` if this one is unfinished or was rejected.
 */
function continueMessage(
  consumer: MessageConsumer,
  partial: PartialMessage,
  bytes: Uint8Array,
  from: number,
  to: number,
): number {
  let at = partial.readPrefix(bytes, from, to);
  if (!partial.hasPrefix || !consumer.acceptsPrefix(partial.flag, partial.length)) return INCOMPLETE;
  const before = partial.capacity;
  at = partial.readBody(bytes, at, to);
  if (!consumer.addBufferedBytes(partial.capacity - before)) return INCOMPLETE;
  if (partial.missing > 0) {
    consumer.expectBytes(partial.missing);
    return INCOMPLETE;
  }
  consumer.addBufferedBytes(-partial.capacity);
  consumer.consumeMessage(partial.message);
  return at;
}

const INCOMPLETE = -1;
