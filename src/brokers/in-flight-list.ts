export interface ListEntry<Value> {
  readonly value: Value;
  previous: ListEntry<Value> | null;
  next: ListEntry<Value> | null;
}

/** A linked list for values that are added and removed at a high rate. Unlike a `Set`, it hashes nothing. */
export class InFlightList<Value> {
  #first: ListEntry<Value> | null = null;
  #last: ListEntry<Value> | null = null;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  add(value: Value): ListEntry<Value> {
    const entry = { value, previous: this.#last, next: null };
    if (this.#last === null) this.#first = entry;
    else this.#last.next = entry;
    this.#last = entry;
    this.#size++;
    return entry;
  }

  /** Call it once for each entry. */
  remove(entry: ListEntry<Value>): void {
    const { previous, next } = entry;
    if (previous === null) this.#first = next;
    else previous.next = next;
    if (next === null) this.#last = previous;
    else next.previous = previous;
    // An entry in V8's old generation would otherwise retain all later ones until a full collection.
    entry.previous = null;
    entry.next = null;
    this.#size--;
  }

  /** Returns a copy of the values, in insertion order. */
  values(): Value[] {
    const values: Value[] = [];
    for (let entry = this.#first; entry !== null; entry = entry.next) values.push(entry.value);
    return values;
  }
}
