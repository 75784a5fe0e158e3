/**
 * The changes to the keyspace in revision order, with a running total of the bytes that they superseded.
 *
 *      first ┐                                            ┌ end
 *     ┌──────▼─────────┬────────────────┬─────────────────▼┐     blocks of 1024
 *     │ gone │ 7 7 8 9 │ 10 11 12 12 12 │ 13 14 15         │     one record per change, shown by its revision
 *     │      │ + + + + │  +  +  +  +  + │  +  +  +         │     running total of superseded bytes
 *     └────────────────┴────────────────┴──────────────────┘
 *
 * A version is superseded by the next change to its key, and a tombstone supersedes itself. Once that change is at or
 * below the compacted revision, the version cannot be read. The difference between two totals is therefore exactly the
 * number of bytes that a compaction frees, and is known immediately, regardless of how far the sweep has progressed.
 *
 * The index of a change stays the same when older changes are dropped.
 */
import { assert, InvariantViolation } from "../../errors.ts";
import { type KeyRecord, makeTombstone } from "./record.ts";

const BLOCK_BITS = 10;
const BLOCK_SIZE = 1 << BLOCK_BITS;
const BLOCK_MASK = BLOCK_SIZE - 1;

/** Placeholder for a dropped change, so that its block does not keep its value in memory. */
const DROPPED: KeyRecord = makeTombstone("", 0, 0, null);

interface Block {
  readonly records: KeyRecord[];
  /** For each record, the running total of superseded bytes up to and including it. */
  readonly superseded: Float64Array;
}

export class History {
  readonly #blocks: Block[] = [];
  /** Index of the first change in the first block, whether dropped or not. */
  #base = 0;
  #first = 0;
  #end = 0;
  #superseded = 0;
  #supersededBeforeFirst = 0;

  /** Index of the oldest change that has not been dropped. */
  get first(): number {
    return this.#first;
  }

  /** Index one past the last change. */
  get end(): number {
    return this.#end;
  }

  /** Total bytes superseded by all changes, including dropped ones. */
  get superseded(): number {
    return this.#superseded;
  }

  /** Appends a change. `superseded` is the number of bytes that it supersedes. */
  push(record: KeyRecord, superseded: number): void {
    const offset = this.#end - this.#base;
    let block = this.#blocks[offset >>> BLOCK_BITS];
    if (block === undefined) {
      block = { records: [], superseded: new Float64Array(BLOCK_SIZE) };
      this.#blocks.push(block);
    }
    this.#superseded += superseded;
    block.records.push(record);
    block.superseded[offset & BLOCK_MASK] = this.#superseded;
    this.#end++;
  }

  at(index: number): KeyRecord {
    // Build the message only on failure, because this method is called for every write.
    if (index < this.#first || index >= this.#end) {
      assert(false, `history: no change ${index} in ${this.#first} to ${this.#end}`);
    }
    return this.#at(index);
  }

  #at(index: number): KeyRecord {
    const offset = index - this.#base;
    return (this.#blocks[offset >>> BLOCK_BITS] as Block).records[offset & BLOCK_MASK] as KeyRecord;
  }

  #supersededAt(index: number): number {
    if (index < this.#first) return this.#supersededBeforeFirst;
    const offset = index - this.#base;
    return (this.#blocks[offset >>> BLOCK_BITS] as Block).superseded[offset & BLOCK_MASK] as number;
  }

  /** Index of the first change with this revision or a later one; `end` if there is none. */
  indexOf(revision: number): number {
    let low = this.#first;
    let high = this.#end;
    while (low < high) {
      const middle = low + Math.floor((high - low) / 2);
      if (this.#at(middle).modRevision < revision) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Bytes superseded by all changes up to and including a revision. */
  supersededUpTo(revision: number): number {
    return this.#supersededAt(this.indexOf(revision + 1) - 1);
  }

  /**
   * Returns the first revision at which the total of superseded bytes reaches `bytes`, or the last revision if it never
   * does.
   */
  revisionSuperseding(bytes: number): number {
    let low = this.#first;
    let high = this.#end - 1;
    while (low < high) {
      const middle = low + Math.floor((high - low) / 2);
      if (this.#supersededAt(middle) < bytes) low = middle + 1;
      else high = middle;
    }
    return this.at(low).modRevision;
  }

  /** Visits changes from an index on, in order, until `visit` returns false. */
  forEach(from: number, visit: (record: KeyRecord) => boolean): void {
    for (let index = Math.max(from, this.#first); index < this.#end; index++) if (!visit(this.#at(index))) return;
  }

  /** Drops all changes before `index`. */
  dropBefore(index: number): void {
    if (index <= this.#first) return;
    if (index > this.#end) throw new InvariantViolation(`history: cannot drop up to ${index} of ${this.#end}`);
    this.#supersededBeforeFirst = this.#supersededAt(index - 1);
    const blocks = Math.floor((index - this.#base) / BLOCK_SIZE);
    if (blocks > 0) {
      // This may remove the last block too, if it is full. `push` then allocates a new one.
      this.#blocks.splice(0, blocks);
      this.#base += blocks * BLOCK_SIZE;
    }
    const rest = index - this.#base;
    if (rest > 0) this.#blocks[0]?.records.fill(DROPPED, Math.max(0, this.#first - this.#base), rest);
    this.#first = index;
  }
}
