/** An element of a `LinkedQueue`. It can be in only one queue at a time. */
export interface Linked<T extends Linked<T>> {
  queue: LinkedQueue<T> | null;
  previous: T | null;
  next: T | null;
}

/**
 * An intrusive doubly linked FIFO queue. The elements hold the links, so the queue allocates nothing, and any element
 * can be removed in O(1).
 *
 *     #first ─▶ item ◀previous─next▶ item ◀previous─next▶ item ◀─ #last
 */
export class LinkedQueue<T extends Linked<T>> {
  #first: T | null = null;
  #last: T | null = null;

  get isEmpty(): boolean {
    return this.#first === null;
  }

  /** The first element, or null if the queue is empty. Follow `next` to reach the others. */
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

  /** Removes an element, which must be in this queue. */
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
