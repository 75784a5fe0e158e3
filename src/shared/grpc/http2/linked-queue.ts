/** What can stand in a queue: one at a time. */
export interface Linked<T extends Linked<T>> {
  queue: LinkedQueue<T> | null;
  previous: T | null;
  next: T | null;
}

/**
 * Things one behind the other, linked by themselves: a queue that costs nothing, and that anything leaves at once, from
 * wherever it stands.
 *
 *     #first ─▶ thing ◀previous─next▶ thing ◀previous─next▶ thing ◀─ #last
 */
export class LinkedQueue<T extends Linked<T>> {
  #first: T | null = null;
  #last: T | null = null;

  get isEmpty(): boolean {
    return this.#first === null;
  }

  /** The one in front; those behind it follow by `next`. */
  get first(): T | null {
    return this.#first;
  }

  push(item: T): void {
    item.queue = this;
    item.previous = this.#last;
    if (this.#last === null) this.#first = item;
    else this.#last.next = item;
    this.#last = item;
  }

  shift(): T | null {
    const item = this.#first;
    if (item !== null) this.remove(item);
    return item;
  }

  /** Takes out what stands in this queue. */
  remove(item: T): void {
    const { previous, next } = item;
    if (previous === null) this.#first = next;
    else previous.next = next;
    if (next === null) this.#last = previous;
    else next.previous = previous;
    item.previous = null;
    item.next = null;
    item.queue = null;
  }
}
