/**
 * A binary min-heap ordered by deadline. Each entry stores its own heap index, so any entry can be rescheduled or
 * removed in O(log n).
 */
export interface DeadlineEntry {
  /** The deadline, in milliseconds on the caller's clock. Change it only through the heap. */
  at: number;
  /** The entry's index in the heap, or -1 if it is not in the heap. Maintained by the heap. */
  slot: number;
}

export class DeadlineHeap<T extends DeadlineEntry> {
  readonly #entries: T[] = [];

  get size(): number {
    return this.#entries.length;
  }

  /** The entry with the earliest deadline, or null if the heap is empty. */
  get first(): T | null {
    return this.#entries[0] ?? null;
  }

  /** Inserts an entry, or reschedules it if it is already in the heap. */
  set(entry: T, at: number): void {
    entry.at = at;
    if (entry.slot < 0) {
      entry.slot = this.#entries.length;
      this.#entries.push(entry);
    }
    this.#siftDown(this.#siftUp(entry));
  }

  /** Removes an entry. Does nothing if it is not in the heap. */
  remove(entry: T): void {
    const { slot } = entry;
    if (slot < 0) return;
    entry.slot = -1;
    const last = this.#entries.pop();
    if (last === undefined || last === entry) return;
    this.#put(last, slot);
    this.#siftDown(this.#siftUp(last));
  }

  clear(): void {
    for (const entry of this.#entries) entry.slot = -1;
    this.#entries.length = 0;
  }

  #siftUp(entry: T): T {
    while (entry.slot > 0) {
      const parent = this.#entries[(entry.slot - 1) >> 1];
      if (parent === undefined || parent.at <= entry.at) break;
      this.#swap(entry, parent);
    }
    return entry;
  }

  #siftDown(entry: T): void {
    for (;;) {
      const left = this.#entries[2 * entry.slot + 1];
      const right = this.#entries[2 * entry.slot + 2];
      if (left === undefined) return;
      const child = right !== undefined && right.at < left.at ? right : left;
      if (entry.at <= child.at) return;
      this.#swap(entry, child);
    }
  }

  #swap(a: T, b: T): void {
    const slot = a.slot;
    this.#put(a, b.slot);
    this.#put(b, slot);
  }

  #put(entry: T, slot: number): void {
    entry.slot = slot;
    this.#entries[slot] = entry;
  }
}
