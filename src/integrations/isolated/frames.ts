/** Messages on a pipe: each is a length and a structured clone. */
import { deserialize, serialize } from "node:v8";

const HEADER_BYTES = 4;

/** @throws if the message cannot be cloned */
export function frameOf(message: unknown): Buffer {
  const body = serialize(message);
  const frame = Buffer.allocUnsafe(HEADER_BYTES + body.length);
  frame.writeUInt32LE(body.length);
  frame.set(body, HEADER_BYTES);
  return frame;
}

export class FrameReader<Message> {
  #chunks: Buffer[] = [];
  #length = 0;
  /** Chunks are joined only once they have this many bytes, so a large message is copied once. */
  #needed = HEADER_BYTES;

  /**
   * Returns the messages that the chunk completes.
   * @throws if one cannot be decoded
   */
  read(chunk: Buffer): Message[] {
    const messages: Message[] = [];
    this.#chunks.push(chunk);
    this.#length += chunk.length;
    if (this.#length < this.#needed) return messages;
    let rest = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks);
    for (;;) {
      this.#needed = HEADER_BYTES + (rest.length < HEADER_BYTES ? 0 : rest.readUInt32LE());
      if (rest.length < this.#needed) break;
      messages.push(deserialize(rest.subarray(HEADER_BYTES, this.#needed)) as Message);
      rest = rest.subarray(this.#needed);
    }
    [this.#chunks, this.#length] = [rest.length === 0 ? [] : [rest], rest.length];
    return messages;
  }
}
