/**
 * A model of a member's stored log that records only epochs. It holds what a correct storage would hold after the same
 * writes.
 *
 *     index    ... base | base+1 ... last
 *     stored   position | #epochs[0..n]
 *
 * A snapshot covers the log up to the base.
 */
import type { Entry, Position, Write } from "../engine.ts";

export class DiskLog {
  #base: Position;
  #epochs: number[];

  constructor(base: Position, epochs: number[]) {
    this.#base = { index: base.index, epoch: base.epoch };
    this.#epochs = epochs;
  }

  static of(base: Position, entries: readonly Entry[]): DiskLog {
    return new DiskLog(
      base,
      entries.map(({ epoch }) => epoch),
    );
  }

  get base(): Position {
    return this.#base;
  }

  get lastIndex(): number {
    return this.#base.index + this.#epochs.length;
  }

  /** Returns the epoch at an index from the base to the last entry, or null outside that range. */
  epochAt(index: number): number | null {
    if (index === this.#base.index) return this.#base.epoch;
    return this.#epochs[index - this.#base.index - 1] ?? null;
  }

  /** Whether the log contains the entry, or a snapshot covers its index. */
  contains(index: number, epoch: number): boolean {
    return index <= this.#base.index || this.epochAt(index) === epoch;
  }

  write({ snapshot, truncateFrom, entries }: Write): void {
    if (snapshot !== null && !this.compact(snapshot)) {
      this.#base = { index: snapshot.index, epoch: snapshot.epoch };
      this.#epochs = [];
    }
    if (truncateFrom !== null) this.#epochs.length = Math.max(0, truncateFrom - this.#base.index - 1);
    // A snapshot taken while this write was in flight may already cover some of its entries.
    for (const entry of entries) if (entry.index > this.#base.index) this.#epochs.push(entry.epoch);
  }

  /** Compacts the log up to a snapshot's position. Returns false if the log does not contain that position. */
  compact(position: Position): boolean {
    if (position.index <= this.#base.index) return true;
    if (this.epochAt(position.index) !== position.epoch) return false;
    this.#epochs.splice(0, position.index - this.#base.index);
    this.#base = { index: position.index, epoch: position.epoch };
    return true;
  }

  /** Whether recovering this log with a snapshot at `base` would yield exactly these entries. */
  recoversAs(base: Position, entries: readonly Entry[]): boolean {
    if (base.index < this.#base.index) return false;
    const epoch = this.epochAt(base.index);
    // The snapshot is ahead of the log, or the log is an uncommitted divergent branch, so only the snapshot is
    // recovered.
    if (epoch !== base.epoch) return entries.length === 0;
    if (entries.length !== this.lastIndex - base.index) return false;
    return entries.every((entry) => this.epochAt(entry.index) === entry.epoch);
  }

  copy(): DiskLog {
    return new DiskLog(this.#base, [...this.#epochs]);
  }
}
