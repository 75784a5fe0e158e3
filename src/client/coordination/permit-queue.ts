/**
 * A session's copy of the queue of a semaphore with many permits. Its waiters share one watch, where each would otherwise
 * read as many keys as there are permits, whenever one of those keys is deleted.
 *
 * The keys ahead of a waiter can only disappear, so a request that fits in the copy still fits. The waiter must still
 * confirm that its own key exists.
 *
 * Some releases of etcd lose events. A waiter therefore uses the copy only if each key ahead of it has one permit, and
 * the copy had as many keys as its join has counted. A lost event then cannot make it see too many free permits.
 */

import { outsideTrace } from "../../shared/tracing/context.ts";
import type { ByteString, KeyValue, WatchEvent } from "../../shared/wire/kv.ts";
import type { OperationContext } from "../context/operation-context.ts";
import { listAndWatch } from "../kv/list-and-watch.ts";
import { prefixRange } from "../kv/requests.ts";
import type { WaiterKey } from "./hold.ts";
import type { WaitQueue } from "./wait-queue.ts";

type PermitsOf = (kv: KeyValue) => number;

interface Waiter extends WaiterKey {
  /** The number of keys that its join has counted. */
  readonly keysAhead: number;
}

export class PermitQueue {
  /** The number of the session's calls that wait, with or without the copy. */
  waiting = 0;
  readonly #queue: WaitQueue;
  readonly #limit: number;
  readonly #permitsOf: PermitsOf;
  #copy: QueueCopy | null = null;

  constructor(queue: WaitQueue, limit: number, permitsOf: PermitsOf) {
    this.#queue = queue;
    this.#limit = limit;
    this.#permitsOf = permitsOf;
  }

  /**
   * Returns true when the waiter's request fits. Returns false if the waiter must read the queue itself: after any
   * failure, or if the session has so few of the queue's keys that a watch of all of them would cost more.
   */
  async waitForTurn(waiter: Waiter, ctx: OperationContext): Promise<boolean> {
    if (waiter.keysAhead > 2 * this.waiting * this.#limit) return false;
    ctx.beforeBlocking();
    if (this.#copy === null || this.#copy.hasStopped)
      this.#copy = new QueueCopy(this.#queue, this.#limit, this.#permitsOf);
    const copy = this.#copy;
    try {
      return await ctx.race(copy.add(waiter));
    } finally {
      copy.remove(waiter);
    }
  }
}

/** Watches the queue until its last waiter is removed. */
class QueueCopy {
  readonly #limit: number;
  readonly #permitsOf: PermitsOf;
  readonly #watching = new AbortController();
  /** The permits of the longest head of the queue that fits within the limit. */
  readonly #holders = new Map<ByteString, number>();
  /** The permits of the other keys, in queue order. */
  readonly #behind = new Map<ByteString, number>();
  /** For each key that came after the first listing, the number of keys that the copy had then. */
  readonly #keysAhead = new Map<ByteString, number>();
  readonly #waiters = new Map<ByteString, (fits: boolean) => void>();
  /** The waiters that have joined after `#revision`. */
  readonly #unseen = new Set<Waiter>();
  #taken = 0;
  #revision = 0;

  constructor(queue: WaitQueue, limit: number, permitsOf: PermitsOf) {
    this.#limit = limit;
    this.#permitsOf = permitsOf;
    // Each waiter then reads the queue, and gets its own error.
    const stop = (): void => this.#stop();
    outsideTrace(() => this.#watch(queue)).then(stop, stop);
  }

  get hasStopped(): boolean {
    return this.#watching.signal.aborted;
  }

  add(waiter: Waiter): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<boolean>();
    this.#waiters.set(waiter.key, resolve);
    this.#unseen.add(waiter);
    this.#lookUp(waiter);
    return promise;
  }

  remove(waiter: Waiter): void {
    this.#waiters.delete(waiter.key);
    this.#unseen.delete(waiter);
    if (this.#waiters.size === 0) this.#stop();
  }

  #stop(): void {
    this.#watching.abort();
    for (const resolve of this.#waiters.values()) resolve(false);
  }

  async #watch({ store, prefix }: WaitQueue): Promise<void> {
    const states = listAndWatch(store, prefixRange(prefix), { signal: this.#watching.signal });
    let firstGeneration: number | undefined;
    for await (const { events, revision, generation } of states) {
      if (generation !== (firstGeneration ??= generation)) return;
      // A listing is in key order.
      for (const event of events.toSorted((a, b) => a.kv.createRevision - b.kv.createRevision)) {
        if (!this.#apply(event)) return;
      }
      this.#revision = revision;
      for (const waiter of this.#unseen) this.#lookUp(waiter);
      this.#admit();
    }
  }

  /** Returns false if a key was overwritten, which no semaphore does. */
  #apply({ type, kv }: WatchEvent): boolean {
    const { key } = kv;
    if (type === "put") {
      if (this.#holders.has(key) || this.#behind.has(key) || kv.createRevision <= this.#revision) return false;
      if (this.#revision > 0) this.#keysAhead.set(key, this.#holders.size + this.#behind.size);
      this.#behind.set(key, this.#permitsOf(kv));
    } else {
      this.#taken -= this.#holders.get(key) ?? 0;
      this.#holders.delete(key);
      this.#behind.delete(key);
      this.#keysAhead.delete(key);
      this.#waiters.get(key)?.(false);
    }
    return true;
  }

  #admit(): void {
    for (const [key, permits] of this.#behind) {
      if (this.#taken + permits > this.#limit) return;
      this.#taken += permits;
      this.#behind.delete(key);
      this.#holders.set(key, permits);
      this.#waiters.get(key)?.(true);
    }
  }

  #lookUp(waiter: Waiter): void {
    if (waiter.revision > this.#revision) return;
    this.#unseen.delete(waiter);
    if ((this.#keysAhead.get(waiter.key) ?? waiter.keysAhead) !== waiter.keysAhead) this.#stop();
    else if (!this.#behind.has(waiter.key)) this.#waiters.get(waiter.key)?.(this.#holders.has(waiter.key));
  }
}
