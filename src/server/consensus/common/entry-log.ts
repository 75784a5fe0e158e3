/**
 * The in-memory part of the log: contiguous entries that follow a base position.
 *
 *     index    ... base | base+1 ... last
 *     stored   position | entries[0..n]
 *
 * Applied entries are retained for lagging peers until they are compacted or trimmed (log-updates.ts).
 */
import { InvariantViolation } from "../../../errors.ts";
import type { Entry, Position } from "../engine.ts";
import { EntryArena, PackedEntry } from "./entry-arena.ts";

const MAX_BLOCK_BYTES: number = 256 << 10;

type StoredEntry = Entry | PackedEntry;

export class EntryLog {
  /** The position just before the first entry in memory. {0, 0} if no entries have been discarded. */
  #base: Position;
  #entries: StoredEntry[];
  readonly #arena: EntryArena;
  /** The last index that `pack` has processed. */
  #packedUpTo = 0;
  /** Total size of the entries' data, in bytes. */
  #bytes = 0;

  constructor(base: Position, entries: readonly Entry[], blockBytes: number = MAX_BLOCK_BYTES) {
    this.#arena = new EntryArena(Math.min(blockBytes, MAX_BLOCK_BYTES));
    this.#base = { epoch: base.epoch, index: base.index };
    this.#entries = [];
    for (const entry of entries) this.append(entry);
  }

  get base(): Position {
    return this.#base;
  }

  get firstIndex(): number {
    return this.#base.index + 1;
  }

  get lastIndex(): number {
    return this.#base.index + this.#entries.length;
  }

  get lastEpoch(): number {
    return this.#entries.at(-1)?.epoch ?? this.#base.epoch;
  }

  get bytes(): number {
    return this.#bytes;
  }

  at(index: number): Entry | null {
    const stored = this.#storedAt(index);
    return stored === undefined ? null : unpacked(stored);
  }

  #storedAt(index: number): StoredEntry | undefined {
    return this.#entries[index - this.#base.index - 1];
  }

  /** Returns the epoch at an index from the base to the last entry, or null outside that range. */
  epochAt(index: number): number | null {
    if (index === this.#base.index) return this.#base.epoch;
    return this.#storedAt(index)?.epoch ?? null;
  }

  contains(position: Position): boolean {
    return this.epochAt(position.index) === position.epoch;
  }

  /** Whether a log that ends at `last` is at least as up to date as this one (Raft paper §5.4.1). */
  isUpToDate(last: Position): boolean {
    return last.epoch > this.lastEpoch || (last.epoch === this.lastEpoch && last.index >= this.lastIndex);
  }

  append(entry: Entry): void {
    if (entry.index !== this.lastIndex + 1 || entry.epoch < this.lastEpoch) this.#throwOutOfOrder(entry);
    this.#entries.push(entry);
    this.#bytes += entry.data.length;
  }

  #throwOutOfOrder(entry: Entry): never {
    const last = `the last entry ${this.lastIndex} of epoch ${this.lastEpoch}`;
    throw new InvariantViolation(`entry ${entry.index} of epoch ${entry.epoch} does not follow ${last}`);
  }

  /** Drops all entries from this index on. */
  truncateFrom(index: number): void {
    if (index <= this.#base.index)
      throw new InvariantViolation(`cannot drop entries from ${index}: the log begins at ${this.firstIndex}`);
    for (const entry of this.#entries.splice(index - this.firstIndex)) this.#bytes -= sizeOf(entry);
  }

  /** Discards the entries up to and including `index`. */
  compact(index: number): void {
    if (index > this.lastIndex)
      throw new InvariantViolation(`cannot discard entries up to ${index}: the log ends at ${this.lastIndex}`);
    if (index <= this.#base.index) return;
    const { epoch } = this.#storedAt(index) as StoredEntry;
    for (const entry of this.#entries.splice(0, index - this.#base.index)) this.#bytes -= sizeOf(entry);
    this.#base = { epoch, index };
    this.#arena.release(index);
  }

  /**
   * Moves the data of entries up to `index` into the arena, except for large entries. The entries must be committed.
   */
  pack(index: number): void {
    for (let next = Math.max(this.#packedUpTo, this.#base.index) + 1; next <= index; next++) {
      this.#entries[next - this.firstIndex] = this.#arena.pack(this.#storedAt(next) as Entry);
      this.#packedUpTo = next;
    }
  }

  /** Discards all entries and restarts the log after `base`, the position of a snapshot. */
  reset(base: Position): void {
    this.#base = { epoch: base.epoch, index: base.index };
    this.#entries = [];
    this.#bytes = 0;
    this.#arena.release(this.#packedUpTo);
  }

  /** Returns the entries from `from` to `to`, inclusive. */
  slice(from: number, to: number): Entry[] {
    if (!(from > this.#base.index && to <= this.lastIndex))
      throw new InvariantViolation(`entries ${from} to ${to} are not all in the log`);
    return this.#entries.slice(from - this.firstIndex, to - this.#base.index).map(unpacked);
  }

  /**
   * Returns the entries starting at `from` that fit in `maxBytes`, including overhead. The first may exceed the limit.
   */
  sliceBytes(from: number, maxBytes: number): Entry[] {
    const start = from - this.firstIndex;
    let end = start;
    let bytes = 0;
    while (end < this.#entries.length) {
      bytes += sizeOf(this.#entries[end] as StoredEntry) + entryOverheadBytes;
      if (bytes > maxBytes && end > start) break;
      end++;
    }
    return this.#entries.slice(start, end).map(unpacked);
  }

  /** Returns the total data size of the entries starting at `from`. */
  bytesFrom(from: number): number {
    let bytes = 0;
    for (let index = Math.max(from, this.firstIndex); index <= this.lastIndex; index++) {
      bytes += sizeOf(this.#storedAt(index) as StoredEntry);
    }
    return bytes;
  }

  /**
   * Returns the last index up to `index` whose epoch is at most `epoch`. This is the last index at which this log can
   * match another log whose entry at `index` has that epoch. Epochs never decrease along a log, so a binary search
   * finds it. Leader and follower both use it to skip whole epochs, so a long divergent tail costs one probe per epoch.
   * If no entry in memory qualifies, returns the lower of `index` and the base index.
   */
  findConflictByEpoch(index: number, epoch: number): number {
    let low = this.#base.index;
    let high = Math.min(index, this.lastIndex);
    if (high <= low) return high;
    while (low < high) {
      const middle = Math.ceil((low + high) / 2);
      if ((this.epochAt(middle) as number) <= epoch) low = middle;
      else high = middle - 1;
    }
    return low;
  }
}

function unpacked(stored: StoredEntry): Entry {
  return stored instanceof PackedEntry ? stored.unpack() : stored;
}

function sizeOf(stored: StoredEntry): number {
  return stored instanceof PackedEntry ? stored.size : stored.data.length;
}

/** Per-entry overhead in memory and in a message, so that empty entries also count toward size limits. */
export const entryOverheadBytes = 16;
