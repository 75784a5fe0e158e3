/**
 * Tracks which changes still have to be written, which are in flight, and which are durable.
 *
 * The changes of one batch of inputs are issued as one numbered `Write`. Writes complete in order, so a write number
 * identifies exactly what is durable. A log index would not: entry 5 may be written, overwritten by another leader and
 * written again (the ABA problem in etcd-io/raft). A truncation therefore also lowers the last index that each
 * in-flight write will make durable.
 *
 *     changed in memory --(issue)--> write n in flight --(complete n)--> durable
 */
import { InvariantViolation } from "../../../errors.ts";
import type { SnapshotMeta, Write } from "../engine.ts";
import type { EntryLog } from "./entry-log.ts";

interface InflightWrite {
  readonly number: number;
  /** The last log index that is durable once this write completes. Lowered if the log is truncated. */
  lastIndex: number;
  readonly issuedAt: number;
}

export class Writes {
  /** Number of the latest issued write. */
  #issued = 0;
  /** Number of the latest durable write. Not a log index: see `durableIndex`. */
  #durable = 0;
  #durableIndex: number;
  #inflight: InflightWrite[] = [];
  /** The snapshot that the next write restarts the log from, if any. */
  #snapshot: SnapshotMeta | null = null;
  /** The index from which the next write drops stored entries, if any. */
  #truncateFrom: number | null = null;
  /** First index that has not been included in a write yet. */
  #nextIndex: number;
  #stateChanged = false;

  /** @param lastIndex the last index on disk at startup. */
  constructor(lastIndex: number) {
    this.#durableIndex = lastIndex;
    this.#nextIndex = lastIndex + 1;
  }

  /** Last index of the current log that is known to be durable. */
  get durableIndex(): number {
    return this.#durableIndex;
  }

  get durable(): number {
    return this.#durable;
  }

  get issued(): number {
    return this.#issued;
  }

  hasPendingChanges(log: EntryLog): boolean {
    return (
      this.#stateChanged || this.#snapshot !== null || this.#truncateFrom !== null || log.lastIndex >= this.#nextIndex
    );
  }

  /**
   * Returns the number of the write that covers all changes so far, which dependent messages must wait for. Returns 0
   * if all changes are durable.
   */
  barrier(log: EntryLog): number {
    if (this.hasPendingChanges(log)) return this.#issued + 1;
    return this.#inflight.length > 0 ? this.#issued : 0;
  }

  markStateChanged(): void {
    this.#stateChanged = true;
  }

  /** Records that the log was truncated from `index` on. */
  recordTruncation(index: number): void {
    if (index < this.#nextIndex) {
      this.#nextIndex = index;
      this.#truncateFrom = index;
    }
    this.#durableIndex = Math.min(this.#durableIndex, index - 1);
    for (const write of this.#inflight) write.lastIndex = Math.min(write.lastIndex, index - 1);
  }

  /**
   * Records that the log restarts after a snapshot that is already on disk.
   * @param truncateTail also drops the stored entries after the snapshot, which the storage would otherwise keep if its
   * log contains the snapshot's position. The caller then appends again the entries that it wants to retain.
   */
  resetToSnapshot(snapshot: SnapshotMeta, truncateTail = false): void {
    this.#snapshot = snapshot;
    this.#truncateFrom = truncateTail ? snapshot.index + 1 : null;
    this.#nextIndex = snapshot.index + 1;
    this.#durableIndex = snapshot.index;
    for (const write of this.#inflight) write.lastIndex = snapshot.index;
  }

  /**
   * Returns the pending changes as one write, or null if there are none. Calls `encodeState` only if the state changed.
   */
  issue(log: EntryLog, encodeState: () => Uint8Array, now: number): Write | null {
    if (!this.hasPendingChanges(log)) return null;
    this.#issued++;
    const write: Write = {
      number: this.#issued,
      snapshot: this.#snapshot,
      truncateFrom: this.#truncateFrom,
      entries: log.lastIndex >= this.#nextIndex ? log.slice(this.#nextIndex, log.lastIndex) : [],
      state: this.#stateChanged ? encodeState() : null,
    };
    this.#inflight.push({ number: this.#issued, lastIndex: log.lastIndex, issuedAt: now });
    this.#snapshot = null;
    this.#truncateFrom = null;
    this.#nextIndex = log.lastIndex + 1;
    this.#stateChanged = false;
    return write;
  }

  /** Marks all writes up to `number` as durable. Returns false if they already were. */
  complete(number: number): boolean {
    if (number > this.#issued)
      throw new InvariantViolation(`write ${number} cannot be durable: the latest issued is ${this.#issued}`);
    if (number <= this.#durable) return false;
    this.#durable = number;
    let completedCount = 0;
    while (
      completedCount < this.#inflight.length &&
      (this.#inflight[completedCount] as InflightWrite).number <= number
    ) {
      this.#durableIndex = Math.max(this.#durableIndex, (this.#inflight[completedCount] as InflightWrite).lastIndex);
      completedCount++;
    }
    this.#inflight.splice(0, completedCount);
    return true;
  }

  /** When the oldest in-flight write was issued, in ms, or null if no write is in flight. */
  get oldestIssuedAt(): number | null {
    return this.#inflight[0]?.issuedAt ?? null;
  }
}
