/**
 * The entries a member holds in memory: a run of the log behind a known position.
 *
 *     index   ... base | base+1 ... last
 *     here    position |  entries[0..n]        entries up to the newest snapshot may still be held (a tail for
 *                                              peers that lag a little), older ones are forgotten
 */
import { InvariantViolation } from "../../../errors.ts";
import type { Entry, Position } from "../engine.ts";
import { EntryArena, PackedEntry } from "./entry-arena.ts";

const MAX_BLOCK_BYTES: number = 256 << 10;

type StoredEntry = Entry | PackedEntry;

export class EntryLog {
  /** The position right before the first entry held: {0, 0}, or covered by a snapshot. */
  #base: Position;
  #entries: StoredEntry[];
  readonly #arena: EntryArena;
  #packedUpTo = 0;
  /** Sum of the entries' data, in bytes. */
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

  /** The epoch of the entry at an index, or null where the log does not reach. Known for the base, too. */
  epochAt(index: number): number | null {
    if (index === this.#base.index) return this.#base.epoch;
    return this.#storedAt(index)?.epoch ?? null;
  }

  contains(position: Position): boolean {
    return this.epochAt(position.index) === position.epoch;
  }

  /** Whether a log that ends at this position is at least as complete as this one (paper §5.4.1). */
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

  /** Forgets entries up to `index`. */
  compact(index: number): void {
    if (index > this.lastIndex)
      throw new InvariantViolation(`cannot discard entries up to ${index}: the log ends at ${this.lastIndex}`);
    if (index <= this.#base.index) return;
    const { epoch } = this.#storedAt(index) as StoredEntry;
    for (const entry of this.#entries.splice(0, index - this.#base.index)) this.#bytes -= sizeOf(entry);
    this.#base = { epoch, index };
    this.#arena.release(index);
  }

  /** Moves the data of entries up to `index` into the arena. They must be committed. */
  pack(index: number): void {
    for (let next = Math.max(this.#packedUpTo, this.#base.index) + 1; next <= index; next++) {
      this.#entries[next - this.firstIndex] = this.#arena.pack(this.#storedAt(next) as Entry);
      this.#packedUpTo = next;
    }
  }

  /** Starts anew behind a snapshot. */
  reset(base: Position): void {
    this.#base = { epoch: base.epoch, index: base.index };
    this.#entries = [];
    this.#bytes = 0;
    this.#arena.release(this.#packedUpTo);
  }

  /** Entries from `from` to `to`, both included. */
  slice(from: number, to: number): Entry[] {
    if (!(from > this.#base.index && to <= this.lastIndex))
      throw new InvariantViolation(`entries ${from} to ${to} are not all in the log`);
    return this.#entries.slice(from - this.firstIndex, to - this.#base.index).map(unpacked);
  }

  /** Entries from `from` on, as many as fit into `maxBytes` of data, but at least one if there is one. */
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

  /** Data bytes of the entries from `from` on. */
  bytesFrom(from: number): number {
    let bytes = 0;
    for (let index = Math.max(from, this.firstIndex); index <= this.lastIndex; index++) {
      bytes += sizeOf(this.#storedAt(index) as StoredEntry);
    }
    return bytes;
  }

  /**
   * The last index up to `index` whose epoch is at most `epoch`: where two logs may still agree, if the other one's
   * entry at `index` has this epoch. Epochs never fall along a log, so a binary search finds it; both sides skip whole
   * epochs with it, and a long divergent tail costs one probe an epoch.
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

/** What an entry costs beside its data, in memory and in a message: makes many empty entries count. */
export const entryOverheadBytes = 16;
