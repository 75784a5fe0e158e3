/**
 * Batches the messages between two threads. Posting costs about the same for one message as for many, and cloning a
 * string costs a quarter as much as cloning objects or transferring a buffer.
 *
 *     message = kind:i8 id:f64 jsonLength:u32 bytesLength:u32 json bytes
 */
import { Buffer } from "node:buffer";
import type { MessagePort } from "node:worker_threads";
import type { Clock } from "../../../environment.ts";
import type { FromApplication, FromMember } from "./protocol.ts";

/** A batch of encoded messages: a Latin-1 string if it is small, otherwise a transferred buffer. */
export type MessageBatch = string | ArrayBuffer;

type AnyMessage = FromApplication | FromMember;

/** Message types whose only field is the ID. All other messages are encoded as JSON, with kind -1. */
const KINDS: readonly AnyMessage["is"][] = ["request", "cancel", "reply", "response", "reopen"];
const HEADER_BYTES = 17;
const MAX_STRING_BYTES = 4096;
const NOTHING = new Uint8Array(0);

/** Collects messages, and sends them as one batch when the current event handler has finished (`Clock.afterEvent`). */
export class MessageBatcher<Message extends AnyMessage> {
  readonly #port: Pick<MessagePort, "postMessage">;
  readonly #clock: Pick<Clock, "afterEvent">;
  readonly #scratch = Buffer.allocUnsafeSlow(MAX_STRING_BYTES);
  #queue: { readonly kind: number; readonly id: number; readonly json: string; readonly bytes: Uint8Array }[] = [];
  #size = 0;

  constructor(port: Pick<MessagePort, "postMessage">, clock: Pick<Clock, "afterEvent">) {
    this.#port = port;
    this.#clock = clock;
  }

  /**
   * Adds a message to the batch. `bytes` is not copied until the batch is sent, which happens before the current
   * event-loop iteration ends.
   */
  add(message: Message, bytes: Uint8Array = NOTHING): void {
    if (this.#size === 0) this.#clock.afterEvent(this.flush);
    const kind = KINDS.indexOf(message.is);
    const json = kind < 0 ? JSON.stringify(message) : "";
    this.#queue.push({ kind, id: message.id, json, bytes });
    this.#size += HEADER_BYTES + (kind < 0 ? Buffer.byteLength(json) : 0) + bytes.length;
  }

  /** Sends the collected messages now. */
  readonly flush = (): void => {
    if (this.#size === 0) return;
    const large = this.#size > MAX_STRING_BYTES ? new ArrayBuffer(this.#size) : null;
    const out = large === null ? this.#scratch : Buffer.from(large);
    let at = 0;
    for (const { kind, id, json, bytes } of this.#queue) {
      const jsonLength = kind < 0 ? out.write(json, at + HEADER_BYTES) : 0;
      out.writeInt8(kind, at);
      out.writeDoubleLE(id, at + 1);
      out.writeUInt32LE(jsonLength, at + 9);
      out.writeUInt32LE(bytes.length, at + 13);
      at += HEADER_BYTES + jsonLength;
      out.set(bytes, at);
      at += bytes.length;
    }
    this.#queue = [];
    this.#size = 0;
    if (large === null) this.#port.postMessage(out.toString("latin1", 0, at));
    else this.#port.postMessage(large, [large]);
  };
}

/** Calls `take` with each message of a batch, in order. */
export function unpack<Message extends AnyMessage>(
  batch: MessageBatch,
  take: (message: Message, bytes: Uint8Array) => void,
): void {
  const all = typeof batch === "string" ? Buffer.from(batch, "latin1") : Buffer.from(batch);
  for (let at = 0; at < all.length;) {
    const kind = all.readInt8(at);
    const start = at + HEADER_BYTES + all.readUInt32LE(at + 9);
    const length = all.readUInt32LE(at + 13);
    const message: unknown =
      kind < 0
        ? JSON.parse(all.toString("utf8", at + HEADER_BYTES, start))
        : { is: KINDS[kind], id: all.readDoubleLE(at + 1) };
    at = start + length;
    take(message as Message, length === 0 ? NOTHING : new Uint8Array(all.buffer, all.byteOffset + start, length));
  }
}
