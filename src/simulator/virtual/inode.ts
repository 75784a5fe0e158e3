import type { SeededRandom } from "../../server/consensus/random.ts";

/** The unit that a disk writes atomically. */
const SECTOR_BYTES = 512;
const MIN_CAPACITY = 1024;
/** Buffers of at least this size grow by a factor of 2 instead of 4. */
const LARGE_BUFFER_BYTES = 64 * 1024;

/**
 * A file's data, in two versions: the content that readers see (the page cache) and the durable content.
 *
 *     content  |==========|==========|=====|      written by `write`, returned by `read`
 *     dirty         .          #        #         sectors in which the versions may differ
 *     durable  |==========|----------|            the content as of the last sync
 */
export class Inode {
  /** The file's current path, or its last one if it has been unlinked. */
  path: string;
  /** True while a directory entry refers to the file. Only linked files count towards disk usage. */
  linked = true;
  /** The visible content. All bytes past `#size` are zero, like every part of a file that was never written. */
  #content: Uint8Array = new Uint8Array(0);
  #size = 0;
  #durable: Uint8Array = new Uint8Array(0);
  #durableSize = 0;
  /** One flag per sector, which is 1 if the sector is dirty. All dirty sectors are in [`#dirtyFrom`, `#dirtyTo`). */
  #dirty: Uint8Array = new Uint8Array(0);
  #dirtyFrom = Number.POSITIVE_INFINITY;
  #dirtyTo = 0;

  constructor(path: string) {
    this.path = path;
  }

  /** The size that readers see, in bytes. */
  get size(): number {
    return this.#size;
  }

  /** Returns the number of bytes read, which is 0 at the end of the file. */
  read(into: Uint8Array, offset: number): number {
    const end = Math.min(this.#size, offset + into.length);
    if (end <= offset) return 0;
    into.set(this.#content.subarray(offset, end));
    return end - offset;
  }

  /** Writes the byte range [`from`, `to`) of the concatenated buffers. Byte i goes to file position `offset + i`. */
  write(pieces: readonly Uint8Array[], from: number, to: number, offset: number): void {
    if (to <= from) return;
    if (offset + to > this.#size) this.#resize(offset + to);
    let at = 0;
    for (const piece of pieces) {
      const first = Math.max(from, at);
      const last = Math.min(to, at + piece.length);
      if (first < last) {
        const whole = first === at && last === at + piece.length;
        this.#content.set(whole ? piece : piece.subarray(first - at, last - at), offset + first);
      }
      at += piece.length;
    }
    this.#markDirty(offset + from, offset + to);
  }

  truncate(size: number): void {
    if (size !== this.#size) this.#resize(size);
  }

  /** Makes the dirty sectors and the file size durable. */
  sync(): void {
    if (this.#durableSize !== this.#size) {
      this.#durable = resizeBuffer(this.#durable, this.#durableSize, this.#size);
      this.#durableSize = this.#size;
    }
    const to = Math.min(this.#dirtyTo, Math.ceil(this.#size / SECTOR_BYTES));
    for (let sector = this.#dirtyFrom; sector < to; sector++) {
      if (this.#dirty[sector] === 0) continue;
      const first = sector++;
      while (sector < to && this.#dirty[sector] === 1) sector++;
      const start = first * SECTOR_BYTES;
      const end = Math.min(this.#size, sector * SECTOR_BYTES);
      this.#durable.set(this.#content.subarray(start, end), start);
    }
    this.clearDirty();
  }

  /**
   * Makes the sectors that cover bytes `start` to `end` durable, and extends the durable size to include them. Other
   * sectors stay dirty.
   */
  syncRange(start: number, end: number): void {
    const from = Math.floor(start / SECTOR_BYTES);
    const to = Math.ceil(end / SECTOR_BYTES);
    const stop = Math.min(this.#size, to * SECTOR_BYTES);
    if (stop > this.#durableSize) {
      this.#durable = resizeBuffer(this.#durable, this.#durableSize, stop);
      this.#durableSize = stop;
    }
    if (stop > start) this.#durable.set(this.#content.subarray(from * SECTOR_BYTES, stop), from * SECTOR_BYTES);
    if (from <= this.#dirtyFrom && to >= this.#dirtyTo) this.clearDirty();
    else this.#dirty.fill(0, from, to);
  }

  /**
   * Marks all sectors as clean without making them durable. Linux does this when a sync fails, so the next sync skips
   * them.
   */
  clearDirty(): void {
    if (this.#dirtyTo > 0) this.#dirty.fill(0, this.#dirtyFrom, this.#dirtyTo);
    this.#dirtyFrom = Number.POSITIVE_INFINITY;
    this.#dirtyTo = 0;
  }

  /**
   * Simulates a power failure. Each dirty sector keeps either its old or its new bytes, and the size is either old or
   * new.
   */
  crash(random: SeededRandom): void {
    const size =
      this.#dirtyTo === 0 || (this.#size !== this.#durableSize && random.bernoulli(0.5))
        ? this.#durableSize
        : this.#size;
    const surviving = new Uint8Array(size);
    surviving.set(this.#durable.subarray(0, Math.min(size, this.#durableSize)));
    for (let sector = this.#dirtyFrom; sector < this.#dirtyTo; sector++) {
      if (this.#dirty[sector] === 0 || !random.bernoulli(0.5)) continue;
      const start = sector * SECTOR_BYTES;
      const end = Math.min(size, start + SECTOR_BYTES);
      // A sector that was truncated away has no new bytes. If the old size survives, so do the sector's old bytes.
      if (start < Math.min(size, this.#size)) surviving.set(this.#content.subarray(start, end), start);
    }
    this.#setContent(surviving);
  }

  /** Applies `change` to both the visible and the durable content. */
  alter(change: (content: Uint8Array) => void): void {
    change(this.#content.subarray(0, this.#size));
    change(this.#durable.subarray(0, this.#durableSize));
  }

  /** Durably replaces the entire content. */
  place(content: Uint8Array): void {
    // `slice` would not copy the bytes if `content` is a Buffer.
    this.#setContent(new Uint8Array(content));
  }

  #setContent(content: Uint8Array): void {
    this.#content = content;
    this.#durable = new Uint8Array(content);
    this.#size = content.length;
    this.#durableSize = content.length;
    this.#dirty = new Uint8Array(Math.ceil(content.length / SECTOR_BYTES));
    this.#dirtyFrom = Number.POSITIVE_INFINITY;
    this.#dirtyTo = 0;
  }

  /** Changes the size, and marks the added or removed range as dirty. */
  #resize(size: number): void {
    const old = this.#size;
    this.#content = resizeBuffer(this.#content, old, size);
    this.#size = size;
    this.#markDirty(Math.min(old, size), Math.max(old, size));
  }

  #markDirty(start: number, end: number): void {
    if (end <= start) return;
    const from = Math.floor(start / SECTOR_BYTES);
    const to = Math.ceil(end / SECTOR_BYTES);
    if (to > this.#dirty.length) this.#dirty = growBuffer(this.#dirty, to, MIN_CAPACITY / SECTOR_BYTES);
    this.#dirty.fill(1, from, to);
    this.#dirtyFrom = Math.min(this.#dirtyFrom, from);
    this.#dirtyTo = Math.max(this.#dirtyTo, to);
  }
}

/**
 * Resizes the buffer of a file whose size changes from `old` to `size`. All bytes past the smaller size are zero
 * afterwards.
 */
function resizeBuffer(bytes: Uint8Array, old: number, size: number): Uint8Array {
  if (size > bytes.length) return growBuffer(bytes, size, MIN_CAPACITY);
  if (size < old) bytes.fill(0, size, old);
  return bytes;
}

/** Returns a larger copy of `bytes`. Capacity grows geometrically, so that appends copy each byte only a few times. */
function growBuffer(bytes: Uint8Array, size: number, minCapacity: number): Uint8Array {
  const larger = new Uint8Array(
    Math.max(size, bytes.length * (bytes.length < LARGE_BUFFER_BYTES ? 4 : 2), minCapacity),
  );
  larger.set(bytes);
  return larger;
}
