/** Tells a consumer without a read that its queue is probably still empty. It is a hint: every poll checks it. */
import type { Store } from "../../../client/connection/store.ts";
import { hasManyConsumers } from "./consumer-count.ts";

/** Enough for a few polls, one of which plans the promotion of a delayed message. */
const DUE_MARGIN_MS = 10_000;

export class Emptiness {
  /** The revision of the latest count, or null if it found a ready or claimed message. */
  emptyAt: number | null = null;
  /** The revision of the latest wake-up, even if the consumer has left it to others. */
  wokenAt = 0;
  /** False once the queue is so busy that the consumer watches only its own partitions. */
  watchesAll = true;
  readonly #store: Store;

  constructor(store: Store) {
    this.#store = store;
  }

  /** Whether no wake-up has followed a count that found nothing. */
  get seemsEmpty(): boolean {
    return this.emptyAt !== null && this.emptyAt >= this.wokenAt;
  }

  /** Whether the consumer can take over partitions without a scan. A deploy would otherwise cause one for each of a client's queues. */
  needsNoScan(firstDue: number | null): boolean {
    if (!this.seemsEmpty || !this.watchesAll || !hasManyConsumers(this.#store)) return false;
    return firstDue === null || firstDue > this.#store.clock.wallClock() + DUE_MARGIN_MS;
  }
}
