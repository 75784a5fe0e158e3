/**
 * Appends durably with `O_DIRECT | O_DSYNC`, in one system call that bypasses the page cache. The real disk and
 * the simulated disk both use this class, and supply only the system call.
 *
 * Direct IO transfers whole blocks, as writeback does. Each write repeats the earlier bytes of its first block, and
 * fills its last block with zeros:
 *
 *     | earlier bytes | new bytes  | zeros |
 *     ^ block boundary                     ^ block boundary
 */
import type { DiskFile } from "../../environment.ts";

export const BLOCK_BYTES = 4096;

/** A file that is open with `O_DIRECT | O_DSYNC`. */
export interface DirectDescriptor {
  /**
   * An aligned buffer whose size is a multiple of the block size. Appends that may not fit in it go through the page
   * cache.
   */
  readonly buffer: Uint8Array;
  /** Writes the first `length` bytes of the buffer, and resolves to the number written. */
  write(length: number, position: number): Promise<number>;
}

type CachedFile = Pick<DiskFile, "read" | "writeAndSync">;

export class DirectWriter {
  readonly #descriptor: DirectDescriptor;
  readonly #cached: CachedFile;
  /** The file offset at which the partial block at the start of the buffer ends. */
  #end = 0;
  #supported = true;

  /** @param cached the same file, opened for ordinary IO through the page cache */
  constructor(descriptor: DirectDescriptor, cached: CachedFile) {
    this.#descriptor = descriptor;
    this.#cached = cached;
  }

  /** See `DiskFile.append`. */
  async append(pieces: readonly Uint8Array[], offset: number): Promise<void> {
    const cached = this.#cached;
    let bytes = 0;
    for (const piece of pieces) bytes += piece.length;
    const fits = bytes <= this.#descriptor.buffer.length - BLOCK_BYTES;
    if (!this.#supported || !fits) return await cached.writeAndSync(pieces, offset);
    if (offset !== this.#end && offset % BLOCK_BYTES !== 0) await this.#loadFirstBlock(offset);
    if (!(await this.#write(pieces, offset))) await cached.writeAndSync(pieces, offset);
  }

  /** Forgets the buffered partial block. Call it after the file was changed through another descriptor. */
  invalidate(): void {
    this.#end = 0;
  }

  async #loadFirstBlock(offset: number): Promise<void> {
    const earlier = new Uint8Array(offset % BLOCK_BYTES);
    await this.#cached.read(earlier, offset - earlier.length);
    this.#descriptor.buffer.set(earlier);
  }

  /**
   * Writes the buffers with direct IO. Resolves to true once they are durable, or to false if all of them must be
   * written again through the page cache.
   */
  async #write(pieces: readonly Uint8Array[], offset: number): Promise<boolean> {
    const descriptor = this.#descriptor;
    const { buffer } = descriptor;
    let used = offset % BLOCK_BYTES;
    const position = offset - used;
    for (const piece of pieces) {
      buffer.set(piece, used);
      used += piece.length;
    }
    const length = Math.ceil(used / BLOCK_BYTES) * BLOCK_BYTES;
    buffer.fill(0, used, length);
    this.invalidate();
    try {
      if ((await descriptor.write(length, position)) < length) return false;
    } catch (error) {
      const { code } = error as { code?: unknown };
      if (code === "EINVAL") this.#supported = false;
      // Either the write or the sync may have run out of space. Retrying them as separate calls shows which one failed.
      else if (code !== "ENOSPC" && code !== "EDQUOT") throw error;
      return false;
    }
    if (used > BLOCK_BYTES) buffer.copyWithin(0, used - (used % BLOCK_BYTES), used);
    this.#end = position + used;
    return true;
  }
}
