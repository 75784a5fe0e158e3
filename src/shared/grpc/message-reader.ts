/** Messages out of the bytes of a stream, wherever these were cut (gRPC over HTTP/2, "Length-Prefixed-Message"). */
import { uint32At } from "./http2/frames.ts";
import { PartialMessage, PREFIX_BYTES } from "./partial-message.ts";

/** Who takes the messages of one direction of a call. */
export interface MessageConsumer {
  /** False: what else comes is nobody's. */
  readonly wantsMessages: boolean;
  /** Whether a message that begins like this may come; if not, it takes none any more. */
  acceptsPrefix(flag: number, length: number): boolean;
  /** A message that has begun takes so many more bytes of memory, or fewer. Whether it may; if not, it takes none any more. */
  addBufferedBytes(bytes: number): boolean;
  /** So many bytes of a message have not come. */
  expectBytes(bytes: number): void;
  /** A whole message. */
  consumeMessage(message: Uint8Array): void;
}

/**
 * Takes those of `bytes` from `from` up to `to`.
 * @param begun what it returned for the bytes before
 * @returns a message that is not whole; null: none has begun, or nobody wants it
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
  // Whole ones are not copied.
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

/** Adds to a message that has begun. Returns where the next one begins; -1: nowhere here. */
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
