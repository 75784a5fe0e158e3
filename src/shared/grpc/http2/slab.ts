/**
 * The buffer into which outgoing frames are written. All connections share it. Bytes that the socket accepts
 * immediately are released for reuse, so one slab serves any number of clients as long as they keep reading.
 *
 *     bytes   [ taken, possibly still in flight | being written | free ]
 *                                                ^ #start        ^ at
 */

/** Size of a slab, which is also the maximum size of one write. */
const SLAB_BYTES = 128 * 1024;
/** Minimum free space after a call to `begin`. */
export const MIN_FREE_BYTES: number = 32 * 1024;

export class Slab {
  bytes: Uint8Array<ArrayBuffer> = new Uint8Array(SLAB_BYTES);
  /** Offset at which the next byte is written. */
  at = 0;
  #start = 0;

  begin(): void {
    if (this.bytes.length - this.at < MIN_FREE_BYTES) {
      this.bytes = new Uint8Array(SLAB_BYTES);
      this.at = 0;
    }
    this.#start = this.at;
  }

  get freeBytes(): number {
    return this.bytes.length - this.at;
  }

  /** Returns the bytes written since `begin`. The caller owns them until it calls `release`. */
  take(): Uint8Array {
    const piece = this.bytes.subarray(this.#start, this.at);
    this.#start = this.at;
    return piece;
  }

  /**
   * Releases bytes returned by `take`. Only the most recently taken bytes are reused; others are garbage-collected with
   * their slab.
   */
  release(piece: Uint8Array): void {
    if (piece.buffer !== this.bytes.buffer || piece.byteOffset + piece.length !== this.at) return;
    this.at = piece.byteOffset;
    this.#start = this.at;
  }
}
