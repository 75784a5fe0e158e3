import type { QuorateError } from "../../errors.ts";

type Handler = (reason: QuorateError) => void;

interface Link {
  /** Null once removed. */
  handle: Handler | null;
  previous: Link | null;
  next: Link | null;
}

/** The listeners of an `Ending`. A linked list, because a `Set` reallocates its table each time it becomes empty. */
export class Listeners {
  #last: Link | null = null;

  /** Returns a function that removes the handler. */
  add(handle: Handler): () => void {
    const link: Link = { handle, previous: this.#last, next: null };
    if (this.#last !== null) this.#last.next = link;
    this.#last = link;
    return () => this.#remove(link);
  }

  /** Removes all handlers, and returns them in the order in which they were added. */
  take(): Handler[] {
    const handlers: Handler[] = [];
    while (this.#last?.handle) {
      handlers.push(this.#last.handle);
      this.#remove(this.#last);
    }
    return handlers.reverse();
  }

  #remove(link: Link): void {
    if (link.handle === null) return;
    if (link.previous !== null) link.previous.next = link.next;
    if (link.next === null) this.#last = link.previous;
    else link.next.previous = link.previous;
    link.handle = link.previous = link.next = null;
  }
}
