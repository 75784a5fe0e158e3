/**
 * Keeps the log from growing faster than this member can store and apply it. A leader stops proposing, so commands wait
 * in the proposer, which rejects them when it is full. A follower delays its acknowledgements, which closes the leader's
 * replication window. Without this, a long write queue would also look like a stalled disk, and the leader would resign.
 */
import type { Write } from "../consensus/engine.ts";
import type { Applier } from "./applier.ts";
import { entryWeight } from "./batch.ts";

export class Backpressure {
  readonly #limitBytes: number;
  readonly #applier: Pick<Applier, "backlogBytes">;
  /** The writes that are not durable yet, oldest first. */
  readonly #unsynced: { readonly number: number; readonly bytes: number }[] = [];
  #unsyncedBytes = 0;
  #durable = 0;
  #acknowledged = 0;

  constructor(limitBytes: number, applier: Pick<Applier, "backlogBytes">) {
    this.#limitBytes = limitBytes;
    this.#applier = applier;
  }

  /** Bytes that may be proposed in this event-loop iteration. */
  get allowance(): number {
    const limit = this.#limitBytes;
    return Math.min(limit / 8, limit / 2 - this.#unsyncedBytes, limit - this.#applier.backlogBytes);
  }

  /** Records a write that was handed to the storage, and returns the size of its entries. */
  recordWrite({ number, entries }: Write): number {
    let bytes = 0;
    let size = 0;
    for (const entry of entries) {
      bytes += entryWeight(entry);
      size += entry.data.length;
    }
    this.#unsynced.push({ number, bytes });
    this.#unsyncedBytes += bytes;
    return size;
  }

  durable(write: number): void {
    this.#durable = write;
    while ((this.#unsynced[0]?.number ?? Number.POSITIVE_INFINITY) <= write) {
      this.#unsyncedBytes -= this.#unsynced.shift()?.bytes ?? 0;
    }
  }

  /**
   * Returns the number of the last durable write that may be acknowledged to peers. Without a leader, the applier's
   * backlog is ignored, so it never delays an election.
   */
  lastAcknowledgeableWrite(hasLeader: boolean): number {
    if (!hasLeader || this.#applier.backlogBytes <= this.#limitBytes) this.#acknowledged = this.#durable;
    return this.#acknowledged;
  }
}
