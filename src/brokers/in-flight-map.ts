const MIN_DELETIONS = 64;

/**
 * A map for entries that are added and deleted at a high rate. Once V8 has promoted a `Map` or `Set`, its discarded hash
 * tables retain deleted entries until a full collection. Replacing the map regularly keeps it in the young generation.
 */
export class InFlightMap<Key, Value> {
  #map = new Map<Key, Value>();
  #deletions = 0;

  get size(): number {
    return this.#map.size;
  }

  get oldestKey(): Key | undefined {
    return this.#map.keys().next().value;
  }

  get(key: Key): Value | undefined {
    return this.#map.get(key);
  }

  set(key: Key, value: Value): void {
    this.#map.set(key, value);
  }

  delete(key: Key): boolean {
    if (!this.#map.delete(key)) return false;
    if (++this.#deletions >= MIN_DELETIONS + this.#map.size) {
      const renewed = new Map<Key, Value>();
      this.#map.forEach((value, entryKey) => void renewed.set(entryKey, value));
      this.#map = renewed;
      this.#deletions = 0;
    }
    return true;
  }

  /** Returns a copy of the keys, in insertion order. */
  keys(): Key[] {
    return [...this.#map.keys()];
  }
}
