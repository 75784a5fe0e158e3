/**
 * Tracks the oldest revision that this member's clients may still request: one that was current or was read within the
 * last `ageMs`, or from which a watch would have resumed in that time. It also tracks how fast the history grows.
 *
 * Time is counted in samples. Every member takes them, so a new leader need not start over. A member that has just
 * started knows nothing about its earlier clients, and reports that all history is needed until it has enough samples.
 */
import type { Keyspace } from "../state-machine/keyspace.ts";

/** When a busy store compacts history that is still within its budget. */
export interface HistoryExpiry {
  /** How long a revision is kept after its last use. */
  readonly ageMs: number;
  /** This many bytes of history are kept, whatever their age. */
  readonly keptBytes: number;
  /** The store is busy if its history grew this fast for at least half of the last `ageMs`. */
  readonly busyBytesPerSecond: number;
}

/** A client that may need old revisions for as long as it is connected. */
export interface HistoryUser {
  /** Returns the oldest needed revision that is not compacted yet, or Infinity if there is none. */
  oldestNeeded(): number;
  /** Called on a busy store. The user should tell its client that it no longer needs revisions below `revision`. */
  advance(revision: number): void;
}

interface Sample {
  /** The oldest revision that was needed since the previous sample. */
  readonly needed: number;
  readonly isBusy: boolean;
}

const SAMPLES = 12;

export class HistoryUse {
  readonly #policy: HistoryExpiry | null;
  readonly #keyspace: () => Keyspace;
  readonly #users = new Set<HistoryUser>();
  /** Oldest first. */
  readonly #samples: Sample[] = Array.from({ length: SAMPLES }, () => ({ needed: 0, isBusy: false }));
  /** The oldest revision that was needed since the last sample. */
  #needed = 0;
  /** The keyspace's `revision` and `supersededBytes` at the last sample. */
  #revision = 0;
  #supersededBytes: number = Number.POSITIVE_INFINITY;
  #dueAt: number = Number.NEGATIVE_INFINITY;

  /** @param policy null if this member's settings do not allow history to expire */
  constructor(policy: HistoryExpiry | null, keyspace: () => Keyspace) {
    this.#policy = policy;
    this.#keyspace = keyspace;
  }

  get isBusy(): boolean {
    return this.#samples.filter(({ isBusy }) => isBusy).length >= SAMPLES / 2;
  }

  /** Returns the highest revision to which the history may be compacted as far as this member is concerned. */
  oldestNeeded(): number {
    this.use(this.#keyspace().takeOldestRead());
    return Math.min(this.#needed, ...this.#samples.map(({ needed }) => needed));
  }

  /** Keeps `revision` readable for the next `ageMs`. */
  use(revision: number): void {
    this.#needed = Math.min(this.#needed, revision);
  }

  add(user: HistoryUser): void {
    this.#users.add(user);
  }

  delete(user: HistoryUser): void {
    this.#users.delete(user);
  }

  /** Takes a sample if one is due. Returns true if it did. */
  tick(now: number): boolean {
    if (this.#policy === null || now < this.#dueAt) return false;
    const intervalMs = this.#policy.ageMs / SAMPLES;
    this.#dueAt = now + intervalMs;
    const keyspace = this.#keyspace();
    const { revision, supersededBytes } = keyspace;
    const bytesPerSecond = (1_000 * (supersededBytes - this.#supersededBytes)) / intervalMs;
    this.use(keyspace.takeOldestRead());
    this.#samples.shift();
    this.#samples.push({ needed: this.#needed, isBusy: bytesPerSecond >= this.#policy.busyBytesPerSecond });
    const { isBusy } = this;
    this.#needed = revision;
    for (const user of this.#users) {
      if (isBusy) user.advance(this.#revision);
      this.use(user.oldestNeeded());
    }
    this.#revision = revision;
    this.#supersededBytes = supersededBytes;
    return true;
  }
}
