/**
 * The simulated disk of one member. Writes complete asynchronously and in order. A crash loses the unsynced writes,
 * except for a prefix that happened to reach the disk.
 *
 * Snapshots are separate files, durable once published. Like real storage, `open` reconciles the log with the snapshot.
 */
import type { EngineStart, Entry, SnapshotMeta, Write } from "../engine.ts";

/** A snapshot file. The hash represents the state machine's state. */
export interface SnapshotFile {
  readonly meta: SnapshotMeta;
  readonly hash: number;
}

export class SimDisk {
  /** The engine's encoded hard state, or null if none has been written. */
  state: Uint8Array | null = null;
  snapshot: SnapshotFile | null = null;
  /** The durable log. It is contiguous and may start at any index. */
  entries: Entry[] = [];
  /** Writes that were submitted but are not yet durable, in order. */
  inFlight: Write[] = [];
  /** True if storage has detected that acknowledged entries were lost. */
  untrusted = false;
  /** The log as it was before the last truncation, or null if it was never truncated. */
  beforeTruncation: readonly Entry[] | null = null;
  /** A `release` that waits for the writes up to and including `lastWriteNumber`. */
  #pendingRelease: { readonly index: number; readonly lastWriteNumber: number } | null = null;

  /** Submits a write. It is not durable until `complete` is called with its number or a later one. */
  begin(write: Write): void {
    this.inFlight.push(write);
  }

  /** Completes all writes up to and including write `number`. */
  complete(number: number): void {
    while (this.inFlight.length > 0 && (this.inFlight[0] as Write).number <= number) {
      this.#applyWrite(this.inFlight.shift() as Write);
    }
    this.#releaseIfDue();
  }

  #applyWrite(write: Write): void {
    if (write.snapshot !== null) {
      const { index, epoch } = write.snapshot;
      const matches = this.entries.some((entry) => entry.index === index && entry.epoch === epoch);
      this.entries = matches ? this.entries.filter((entry) => entry.index > index) : [];
    }
    if (write.truncateFrom !== null) {
      const from = write.truncateFrom;
      this.beforeTruncation = this.entries;
      this.entries = this.entries.filter((entry) => entry.index < from);
    }
    const last = this.entries.at(-1);
    const first = write.entries[0];
    if (last !== undefined && first !== undefined && first.index !== last.index + 1) {
      throw new Error(`write ${write.number} appends entry ${first.index}, but the log ends at index ${last.index}`);
    }
    for (const entry of write.entries) this.entries.push(entry);
    if (write.state !== null) this.state = write.state;
  }

  /** Simulates a power failure in which only the first `persistedWrites` in-flight writes reach the disk. */
  crash(persistedWrites: number): void {
    for (const write of this.inFlight.slice(0, persistedWrites)) this.#applyWrite(write);
    this.inFlight = [];
    this.#pendingRelease = null;
  }

  /** Stores a snapshot durably, unless the current one is at least as recent. */
  publish(file: SnapshotFile): void {
    if (this.snapshot === null || file.meta.index > this.snapshot.meta.index) this.snapshot = file;
  }

  /**
   * Removes the entries up to `index` once the writes now in flight have completed. One of those writes may replace
   * stale entries after the snapshot. If the removal came first and a crash lost that write, the stale entries would
   * look like a valid continuation of the snapshot.
   */
  release(index: number): void {
    this.#pendingRelease = { index, lastWriteNumber: this.inFlight.at(-1)?.number ?? 0 };
    this.#releaseIfDue();
  }

  #releaseIfDue(): void {
    if (this.#pendingRelease === null) return;
    const { index, lastWriteNumber } = this.#pendingRelease;
    const [oldest] = this.inFlight;
    if (oldest !== undefined && oldest.number <= lastWriteNumber) return;
    this.#pendingRelease = null;
    let count = 0;
    while (count < this.entries.length && (this.entries[count] as Entry).index <= index) count++;
    this.entries.splice(0, count);
  }

  /** Returns true if the entry, or a snapshot that covers it, would survive a crash at this point. */
  contains(index: number, epoch: number): boolean {
    if (this.snapshot !== null && this.snapshot.meta.index >= index) return true;
    const firstIndex = this.entries[0]?.index ?? 0;
    return this.entries[index - firstIndex]?.epoch === epoch;
  }

  /**
   * Returns what an engine starts from. Drops the entries that the snapshot covers, or the whole log if it does not
   * continue the snapshot.
   */
  open(): EngineStart {
    const { state, untrusted } = this;
    const snapshot = this.snapshot?.meta ?? null;
    if (snapshot !== null) {
      const offset = this.entries.findIndex(
        (entry) => entry.index === snapshot.index && entry.epoch === snapshot.epoch,
      );
      const startsAfterSnapshot = this.entries[0]?.index === snapshot.index + 1;
      if (offset >= 0) this.entries.splice(0, offset + 1);
      else if (!startsAfterSnapshot) this.entries = [];
    }
    return { state, snapshot, entries: [...this.entries], untrusted };
  }
}
