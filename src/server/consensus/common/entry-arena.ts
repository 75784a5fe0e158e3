/**
 * Reusable memory for the data of applied entries, which the log keeps only for peers that lag.
 *
 * A buffer that stays in the log reaches V8's old generation. It is then freed only by a full collection, and malloc
 * rarely returns the space to the system. Copying the data here lets the original buffer die young.
 */
import type { Entry, EntryKind } from "../engine.ts";

/** The maximum number of released blocks that are kept for reuse. */
const MAX_FREE_BLOCKS = 8;

interface Block {
  readonly bytes: Uint8Array;
  /** The number of bytes filled so far. */
  used: number;
  /** Index of the last entry in the block. */
  lastIndex: number;
  /**
   * True once a view of the block has been returned. The view may still be queued on a socket, so the block is never
   * reused.
   */
  isShared: boolean;
}

/** An entry whose data is stored in an arena block. */
export class PackedEntry {
  readonly epoch: number;
  readonly size: number;
  readonly #index: number;
  readonly #kind: EntryKind;
  readonly #block: Block;
  readonly #start: number;

  constructor(entry: Entry, block: Block, start: number) {
    this.epoch = entry.epoch;
    this.size = entry.data.length;
    this.#index = entry.index;
    this.#kind = entry.kind;
    this.#block = block;
    this.#start = start;
  }

  /**
   * Returns the entry with its data. Must be called before its block is released. The result stays valid afterwards.
   */
  unpack(): Entry {
    this.#block.isShared = true;
    const data = this.#block.bytes.subarray(this.#start, this.#start + this.size);
    return { epoch: this.epoch, index: this.#index, kind: this.#kind, data };
  }
}

export class EntryArena {
  readonly #blockBytes: number;
  /** The blocks in use, in log order. */
  readonly #blocks: Block[] = [];
  readonly #free: Uint8Array[] = [];

  constructor(blockBytes: number) {
    this.#blockBytes = blockBytes;
  }

  /**
   * Copies an entry's data into the arena. Entries must be passed in index order. A large entry is returned unchanged.
   */
  pack(entry: Entry): Entry | PackedEntry {
    const size = entry.data.length;
    if (size > this.#blockBytes / 4) return entry;
    let block = this.#blocks.at(-1);
    if (block === undefined || block.used + size > this.#blockBytes) {
      block = { bytes: this.#free.pop() ?? new Uint8Array(this.#blockBytes), used: 0, lastIndex: 0, isShared: false };
      this.#blocks.push(block);
    }
    const start = block.used;
    block.bytes.set(entry.data, start);
    block.used += size;
    block.lastIndex = entry.index;
    return new PackedEntry(entry, block, start);
  }

  /** Releases the blocks that hold only entries up to `index`, which have left the log. */
  release(index: number): void {
    const count = this.#blocks.findLastIndex(({ lastIndex }) => lastIndex <= index) + 1;
    for (const { bytes, isShared } of this.#blocks.splice(0, count)) {
      if (!isShared && this.#free.length < MAX_FREE_BLOCKS) this.#free.push(bytes);
    }
  }
}
