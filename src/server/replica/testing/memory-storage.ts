/**
 * In-memory storage for a group. Writes take time to become durable, and a crash loses those that are not durable yet.
 */

import type { Clock } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import type { Entry, SnapshotMeta, Write } from "../../consensus/engine.ts";
import type { GroupStorage, Recovered, SnapshotReader, SnapshotWriter } from "../../persistence/storage.ts";

interface StoredSnapshot {
  readonly meta: SnapshotMeta;
  readonly content: Uint8Array;
}

/** The durable contents of a member's disk, which survive a crash. */
export class MemoryDisk {
  entries: Entry[] = [];
  state: Uint8Array | null = null;
  snapshot: StoredSnapshot | null = null;

  apply(write: Write): void {
    const { snapshot, truncateFrom } = write;
    if (snapshot !== null) {
      const matchesLog = this.entries.some(({ index, epoch }) => index === snapshot.index && epoch === snapshot.epoch);
      this.entries = matchesLog ? this.entries.filter(({ index }) => index > snapshot.index) : [];
    }
    if (truncateFrom !== null) this.entries = this.entries.filter(({ index }) => index < truncateFrom);
    this.entries.push(...write.entries);
    if (write.state !== null) this.state = write.state;
  }

  recover(): Recovered {
    const snapshotIndex = this.snapshot?.meta.index ?? 0;
    return {
      state: this.state,
      snapshot: this.snapshot?.meta ?? null,
      entries: this.entries.filter(({ index }) => index > snapshotIndex),
      untrusted: false,
      findings: [],
    };
  }
}

export class MemoryStorage implements GroupStorage {
  readonly recovered: Recovered;
  crashed = false;
  /** Duration of one sync. Queued writes are synced together. */
  syncMs = 1;
  /** The write bandwidth. */
  bytesPerMs: number = Number.POSITIVE_INFINITY;
  readonly #disk: MemoryDisk;
  readonly #clock: Clock;
  readonly #durable: (write: number) => void;
  #waiting: Write[] = [];
  #busy = false;

  constructor(disk: MemoryDisk, clock: Clock, durable: (write: number) => void) {
    this.#disk = disk;
    this.#clock = clock;
    this.#durable = durable;
    this.recovered = disk.recover();
  }

  write(write: Write): void {
    this.#waiting.push(write);
    if (!this.#busy) this.#sync();
  }

  #sync(): void {
    const batch = this.#waiting;
    this.#waiting = [];
    this.#busy = batch.length > 0;
    if (!this.#busy) return;
    const bytes = batch.flatMap(({ entries }) => entries).reduce((sum, { data }) => sum + data.length, 0);
    this.#clock.after(this.syncMs + bytes / this.bytesPerMs, () => {
      if (this.crashed) return;
      for (const write of batch) this.#disk.apply(write);
      this.#durable(batch.at(-1)?.number ?? 0);
      this.#sync();
    });
  }

  markTrusted(): void {}

  async beginSnapshot(meta: SnapshotMeta): Promise<SnapshotWriter> {
    const disk = this.#disk;
    const parts: Uint8Array[] = [];
    let offset = 0;
    return {
      meta,
      get offset() {
        return offset;
      },
      write: async (chunk) => {
        parts.push(new Uint8Array(chunk));
        offset += chunk.length;
      },
      commit: async () => {
        if (this.crashed) return;
        if ((disk.snapshot?.meta.index ?? 0) < meta.index) disk.snapshot = { meta, content: Buffer.concat(parts) };
      },
      abort: async () => {},
    };
  }

  async openSnapshot(): Promise<SnapshotReader | null> {
    const stored = this.#disk.snapshot;
    if (stored === null) return null;
    return {
      meta: stored.meta,
      size: stored.content.length,
      read: async (offset, length) => stored.content.subarray(offset, offset + length),
      close: async () => {},
    };
  }

  async release(upTo: number): Promise<void> {
    assert(upTo <= (this.#disk.snapshot?.meta.index ?? 0), `released the log up to ${upTo}, which no snapshot covers`);
    this.#disk.entries = this.#disk.entries.filter(({ index }) => index > upTo);
  }
}
