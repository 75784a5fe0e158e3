/**
 * An insertion-ordered map for short-lived values. Iteration skips deleted entries, and may skip added ones.
 *
 * A long-lived `Map` replaces its table every few deletions. The discarded tables are in V8's old generation and still
 * point to their values, so each request, with its stream and buffers, would survive until a full collection. Here the
 * tables point to cells, which are emptied on deletion.
 */
export class PendingMap<V extends object, K extends number | string = number> {
  /**
   * An entry that is added to an empty map is stored here instead of in `#cells`, whose table V8 would reallocate on
   * each deletion.
   */
  #first: { readonly key: K; value: V } | null = null;
  readonly #cells = new Map<K, { value: V | undefined }>();

  get size(): number {
    return this.#cells.size + (this.#first === null ? 0 : 1);
  }

  has(key: K): boolean {
    return this.get(key) !== undefined;
  }

  get(key: K): V | undefined {
    return this.#first?.key === key ? this.#first.value : this.#cells.get(key)?.value;
  }

  set(key: K, value: V): void {
    if (this.size === 0 || this.#first?.key === key) this.#first = { key, value };
    else this.#cells.set(key, { value });
  }

  delete(key: K): boolean {
    if (this.#first?.key === key) {
      this.#first = null;
      return true;
    }
    const cell = this.#cells.get(key);
    if (cell === undefined) return false;
    cell.value = undefined;
    return this.#cells.delete(key);
  }

  clear(): void {
    this.#first = null;
    this.#cells.clear();
  }

  *keys(): Generator<K, void, undefined> {
    for (const [key] of this) yield key;
  }

  *values(): Generator<V, void, undefined> {
    if (this.#first !== null) yield this.#first.value;
    for (const { value } of this.#cells.values()) yield value as V;
  }

  *[Symbol.iterator](): Generator<[K, V], void, undefined> {
    if (this.#first !== null) yield [this.#first.key, this.#first.value];
    for (const [key, { value }] of this.#cells) yield [key, value as V];
  }
}
