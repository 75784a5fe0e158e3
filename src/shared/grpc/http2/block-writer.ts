/**
 * Writes header blocks into frames. Ours use no table of fields (`hpack/encoder.ts`), but a peer that offers a smaller one
 * than it did before must be told that we keep to it (RFC 7541 §4.2): many end the connection if the next block does not
 * begin with that.
 */
import { Flag, FRAME_HEADER_BYTES, FrameType, putFrameHeader } from "./frames.ts";
import type { Slab } from "./slab.ts";

/** Octets of the table that each connection begins with (RFC 9113 §6.5.2). */
const DEFAULT_TABLE_SIZE = 4_096;
/** "From here on the table has 0 octets" (RFC 7541 §6.3). It cannot become smaller, so this is said once at most. */
const ZERO_TABLE_SIZE_UPDATE = 0x20;

export class BlockWriter {
  #table: "default" | "refused" | "none" = "default";

  /** The peer offers a table of so many octets. */
  setPeerTableSize(octets: number): void {
    if (octets < DEFAULT_TABLE_SIZE && this.#table === "default") this.#table = "refused";
  }

  /** Writes a HEADERS frame of a whole block, of at most `LONGEST_BLOCK` bytes. */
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
