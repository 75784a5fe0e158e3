/**
 * The HPACK dynamic table: fields that the peer has sent before, indexed from the newest (RFC 7541 §2.3.2). The oldest
 * fields are evicted when the table is full.
 *
 *     slots   [ . . . oldest ... ... newest . . . ]      a ring buffer
 *                                     ^ newest
 */
import type { Field } from "./field.ts";

/** The minimum size of an entry, in octets (RFC 7541 §4.1). */
const MIN_FIELD_SIZE = 32;

export class DynamicTable {
  /** Incremented whenever the field at any index may have changed. */
  version = 0;
  readonly #slots: (Field | undefined)[];
  #newest = 0;
  #count = 0;
  #size = 0;
  #maxSize: number;

  /** @param capacity the maximum table size that the peer may use, in octets */
  constructor(capacity: number) {
    const slots = Math.max(1, Math.floor(capacity / MIN_FIELD_SIZE));
    this.#slots = Array<undefined>(slots).fill(undefined);
    this.#maxSize = capacity;
  }

  /** Returns the field that was added `age` insertions ago, or undefined if it was evicted or never existed. */
  get(age: number): Field | undefined {
    if (age >= this.#count) return undefined;
    const at = this.#newest - age;
    return this.#slots[at < 0 ? at + this.#slots.length : at];
  }

  /**
   * Inserts a field. A field larger than the table empties it and is not inserted, which is not an error (RFC 7541
   * §4.4).
   */
  add(field: Field): void {
    this.version += 1;
    this.#evict(this.#maxSize - field.size);
    if (field.size > this.#maxSize) return;
    this.#newest = (this.#newest + 1) % this.#slots.length;
    this.#slots[this.#newest] = field;
    this.#count += 1;
    this.#size += field.size;
  }

  /** @param maxSize the new maximum size in octets, which must not exceed the capacity */
  resize(maxSize: number): void {
    this.version += 1;
    this.#maxSize = maxSize;
    this.#evict(maxSize);
  }

  /** Evicts the oldest fields until the table holds at most `size` octets. */
  #evict(size: number): void {
    const slots = this.#slots;
    while (this.#count > 0 && this.#size > size) {
      const oldest = (this.#newest - this.#count + 1 + slots.length) % slots.length;
      this.#size -= slots[oldest]?.size ?? 0;
      slots[oldest] = undefined;
      this.#count -= 1;
    }
  }
}
