import { InFlightMap } from "../../brokers/in-flight-map.ts";
import type { PartitionReader } from "./partition-reader.ts";
import { type StoredRecord, sizeOf } from "./records.ts";

/** Approximate heap cost of an entry, in addition to its record's bytes. */
const ENTRY_BYTES = 400;
/**
 * How many records a normal search skips because an earlier record with the same key is unfinished (the key is busy).
 * Reading far past a busy key makes records outlive V8's young generation, which multiplies the heap's size.
 */
const LOOKAHEAD = 8;

export interface Entry {
  readonly record: StoredRecord;
  readonly key: string | undefined;
  readonly bytes: number;
  attempts: number;
  /** Whether the entry has been taken, and not yet finished or scheduled for a retry. */
  held: boolean;
  done: boolean;
  next: Entry | null;
  nextOfKey: Entry | null;
}

/**
 * Holds the records of a partition from its oldest unfinished one onward. Delivers only one record per key at a time.
 */
export class Window {
  readonly reader: PartitionReader;
  readonly #budget: Budget;
  readonly #lastOfKey = new InFlightMap<string, Entry>();
  readonly #ready: Entry[] = [];
  #oldest: Entry | null = null;
  #newest: Entry | null = null;
  #bytes = 0;
  /** The number of records waiting for a busy key, excluding those read before the last deep search. */
  #passed = 0;

  constructor(reader: PartitionReader, budget: Budget) {
    this.reader = reader;
    this.#budget = budget;
  }

  /** The offset to commit: every record before it is finished. */
  get position(): number {
    return this.#oldest?.record.offset ?? this.reader.position;
  }

  /** Whether a deep search could find a record that `take` did not. */
  get isAtLookahead(): boolean {
    return this.#passed >= LOOKAHEAD;
  }

  /** The oldest unfinished record, if the memory budget keeps the window from reading further. */
  get blocker(): StoredRecord | undefined {
    return this.#bytes < this.#budget.freeBytes ? undefined : this.#oldest?.record;
  }

  /**
   * Returns the next record that can be delivered, or undefined if there is none.
   * @param deep if true, skips any number of records with busy keys, within the memory budget
   */
  take(deep: boolean): Entry | undefined {
    if (this.#ready.length > 0) return this.#ready.shift();
    if (deep) this.#passed = 0;
    // A window grows only while it is smaller than the remaining budget, so a blocked partition leaves capacity for the
    // others.
    while (this.#oldest === null || (this.#bytes < this.#budget.freeBytes && !this.isAtLookahead)) {
      const record = this.reader.read();
      if (record === undefined) break;
      const entry = this.#append(record);
      if (entry.key === undefined) return entry;
      const previous = this.#lastOfKey.get(entry.key);
      this.#lastOfKey.set(entry.key, entry);
      if (previous === undefined) return entry;
      previous.nextOfKey = entry;
      if (!deep) this.#passed++;
    }
    return undefined;
  }

  heldOffsets(): number[] {
    const offsets: number[] = [];
    for (let entry = this.#oldest; entry !== null; entry = entry.next)
      if (entry.held) offsets.push(entry.record.offset);
    return offsets;
  }

  /** Makes a taken entry available again. Its key stays blocked until it is finished. */
  requeue(entry: Entry): void {
    this.#ready.push(entry);
  }

  finish(entry: Entry): void {
    entry.done = true;
    if (entry.nextOfKey !== null) {
      this.#ready.push(entry.nextOfKey);
      this.#passed = Math.max(0, this.#passed - 1);
    } else if (entry.key !== undefined) this.#lastOfKey.delete(entry.key);
    // Links are cleared so that a message kept by the application does not retain all later ones.
    entry.nextOfKey = null;
    for (let oldest = this.#oldest; oldest?.done; oldest = this.#oldest) {
      this.#grow(-oldest.bytes);
      this.#oldest = oldest.next;
      oldest.next = null;
    }
    if (this.#oldest === null) this.#newest = null;
  }

  #append(record: StoredRecord): Entry {
    const key = record.key?.toString("latin1");
    const bytes = sizeOf(record) + ENTRY_BYTES;
    const entry: Entry = { record, key, bytes, attempts: 0, held: false, done: false, next: null, nextOfKey: null };
    if (this.#newest === null) this.#oldest = entry;
    else this.#newest.next = entry;
    this.#newest = entry;
    this.#grow(bytes);
    return entry;
  }

  #grow(bytes: number): void {
    this.#bytes += bytes;
    this.#budget.freeBytes -= bytes;
  }
}

/** Memory shared by a consumer's windows. */
export interface Budget {
  freeBytes: number;
}
