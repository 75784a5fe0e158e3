/**
 * Writes header blocks as HEADERS frames. Our blocks never use the dynamic table (`hpack/encoder.ts`). Even so, if the
 * peer reduces the table size, the next block must start with a dynamic table size update (RFC 7541 §4.2), or many
 * peers close the connection.
 */
import { Flag, FRAME_HEADER_BYTES, FrameType, putFrameHeader } from "./frames.ts";
import type { Slab } from "./slab.ts";

/** The initial size of the dynamic table, in octets (RFC 9113 §6.5.2). */
const DEFAULT_TABLE_SIZE = 4_096;
/**
 * A dynamic table size update to 0 (RFC 7541 §6.3). The table cannot shrink further, so the update is sent at most once
 * per connection.
 */
const ZERO_TABLE_SIZE_UPDATE = 0x20;

export class BlockWriter {
  #table: "default" | "refused" | "none" = "default";

  /** Records the peer's SETTINGS_HEADER_TABLE_SIZE. */
  setPeerTableSize(octets: number): void {
    if (octets < DEFAULT_TABLE_SIZE && this.#table === "default") this.#table = "refused";
  }

  /** Writes a complete header block, of at most `MAX_BLOCK_BYTES`, as one HEADERS frame. */
  write(slab: Slab, stream: number, block: Uint8Array, flags: number): void {
    const { bytes, at } = slab;
    let start = at + FRAME_HEADER_BYTES;
    if (this.#table === "refused") {
      this.#table = "none";
      bytes[start++] = ZERO_TABLE_SIZE_UPDATE;
    }
    bytes.set(block, start);
    slab.at = start + block.length;
    putFrameHeader(bytes, at, slab.at - at - FRAME_HEADER_BYTES, FrameType.headers, flags | Flag.endHeaders, stream);
  }
}
