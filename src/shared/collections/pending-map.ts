/**
 * A map, in insertion order, for values that are deleted soon.
 *
 * A long-lived `Map` replaces its table every few deletions. The discarded tables are in V8's old generation and still
 * point to their values, so each request, with its stream and buffers, would survive until a full collection. Here the
 * tables point to cells, which are emptied on deletion.
 */
export class PendingMap<V extends object, K extends number | string = number> {
  readonly #cells = new Map<K, { value: V | undefined }>();

  get size(): number {
    return this.#cells.size;
  }

  has(key: K): boolean {
    return this.#cells.has(key);
  }

  get(key: K): V | undefined {
    return this.#cells.get(key)?.value;
  }

  set(key: K, value: V): void {
    this.#cells.set(key, { value });
  }

  delete(key: K): boolean {
    const cell = this.#cells.get(key);
    if (cell === undefined) return false;
    cell.value = undefined;
    return this.#cells.delete(key);
  }

  clear(): void {
    this.#cells.clear();
  }

  keys(): Iterable<K> {
    return this.#cells.keys();
  }

  *values(): Generator<V, void, undefined> {
    for (const { value } of this.#cells.values()) yield value as V;
  }

  *[Symbol.iterator](): Generator<[K, V], void, undefined> {
    for (const [key, { value }] of this.#cells) yield [key, value as V];
  }
}
