/**
 * Pending linearizable reads. All reads of one event-loop iteration share one read index request to the engine, and
 * complete when that index is applied on this member.
 *
 * A read has no side effects, so a request that is refused or lost (leader change, broken connection) is retried until
 * the read's deadline. The first response to any of the attempts is used, because on high-latency links every response
 * may take longer than the retry interval.
 */
import type { QuorateError } from "../../errors.ts";
import { PendingMap } from "../../shared/collections/pending-map.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";

interface Waiter {
  readonly done: (error: QuorateError | null) => void;
  readonly deadline: number;
  /** True once the read has an index or has completed, so that it needs no further request. */
  isServed: boolean;
}

interface ReadIndexRequest {
  readonly waiters: Waiter[];
  readonly sentAt: number;
  /** True once the waiters have been requeued for another request. */
  isRetried: boolean;
}

/** A request is retried after this long without a response, because the request or its response may have been lost. */
const RETRY_INTERVAL_MS = 300;
/** Delay before retrying a refused request, which gives the cluster time to elect a leader. */
const REFUSAL_BACKOFF_MS = 20;

export class Reads {
  /** Reads that are waiting for a request to be sent. */
  #queued: Waiter[] = [];
  readonly #inFlight = new PendingMap<ReadIndexRequest>();
  /** Reads whose read index is not applied yet, sorted by index. */
  #indexed: { index: number; waiters: Waiter[] }[] = [];
  #notBefore = 0;

  get waiting(): boolean {
    return this.#queued.length > 0 || this.#inFlight.size > 0 || this.#indexed.length > 0;
  }

  add(done: (error: QuorateError | null) => void, deadline: number): void {
    this.#queued.push({ done, deadline, isServed: false });
  }

  /** Adds a read that needs no read index, and completes at the next call of `applied`. */
  addLocal(done: (error: QuorateError | null) => void, deadline: number): void {
    if (this.#indexed[0]?.index !== 0) this.#indexed.unshift({ index: 0, waiters: [] });
    this.#indexed[0]?.waiters.push({ done, deadline, isServed: true });
  }

  /** Returns true if a read index request should be sent. The caller then registers its ID with `startRequest`. */
  isDue(now: number): boolean {
    return this.#queued.length > 0 && now >= this.#notBefore;
  }

  startRequest(id: number, now: number): void {
    this.#inFlight.set(id, { waiters: this.#queued, sentAt: now, isRetried: false });
    this.#queued = [];
  }

  refused(id: number, now: number): boolean {
    const request = this.#inFlight.get(id);
    if (request === undefined) return false;
    this.#inFlight.delete(id);
    if (request.isRetried) return true;
    this.#queued = [...unserved(request), ...this.#queued];
    this.#notBefore = now + REFUSAL_BACKOFF_MS;
    return true;
  }

  /** Cancels the backoff after a refusal. Called when the leader changes. */
  retryNow(): void {
    this.#notBefore = 0;
  }

  /** Handles the read index that the engine returned for request `id`. */
  indexed(id: number, index: number, applied: number): void {
    const request = this.#inFlight.get(id);
    if (request === undefined) return;
    this.#inFlight.delete(id);
    const waiters = unserved(request);
    for (const waiter of waiters) waiter.isServed = true;
    if (request.isRetried) this.#queued = this.#queued.filter(({ isServed }) => !isServed);
    if (index <= applied) {
      for (const waiter of waiters) waiter.done(null);
      return;
    }
    let position = this.#indexed.length;
    while (position > 0 && (this.#indexed[position - 1]?.index ?? 0) > index) position--;
    this.#indexed.splice(position, 0, { index, waiters });
  }

  applied(index: number): void {
    let ready = 0;
    while (ready < this.#indexed.length && (this.#indexed[ready]?.index ?? 0) <= index) ready++;
    if (ready === 0) return;
    for (const { waiters } of this.#indexed.splice(0, ready)) for (const waiter of waiters) waiter.done(null);
  }

  /**
   * Requeues the reads whose request got no response, and fails those past their deadline. Returns the number of failed
   * reads.
   */
  expire(now: number): number {
    for (const [id, request] of this.#inFlight) {
      if (now - request.sentAt < RETRY_INTERVAL_MS) continue;
      const waiters = unserved(request);
      if (waiters.length === 0) this.#inFlight.delete(id);
      else if (!request.isRetried) this.#queued = [...waiters, ...this.#queued];
      request.isRetried = true;
    }
    let overdue = 0;
    const dropExpired = <T extends readonly Waiter[]>(waiters: T): T | Waiter[] => {
      const left = expireWaiters(waiters, now);
      overdue += waiters.length - left.length;
      return left;
    };
    this.#queued = dropExpired(this.#queued);
    for (const group of this.#indexed) group.waiters = dropExpired(group.waiters);
    return overdue;
  }

  stop(): void {
    const all = new Set([
      ...this.#queued,
      ...[...this.#inFlight.values()].flatMap(unserved),
      ...this.#indexed.flatMap((group) => group.waiters),
    ]);
    this.#queued = [];
    this.#inFlight.clear();
    this.#indexed = [];
    for (const waiter of all) waiter.done(etcdErrors.serverStopped());
  }
}

function unserved({ waiters }: ReadIndexRequest): Waiter[] {
  return waiters.some(({ isServed }) => isServed) ? waiters.filter(({ isServed }) => !isServed) : waiters;
}

function expireWaiters<T extends readonly Waiter[]>(waiters: T, now: number): T | Waiter[] {
  if (waiters.every((waiter) => waiter.deadline > now)) return waiters;
  const remaining: Waiter[] = [];
  for (const waiter of waiters) {
    if (waiter.deadline > now) {
      remaining.push(waiter);
    } else {
      waiter.isServed = true;
      waiter.done(etcdErrors.timeout());
    }
  }
  return remaining;
}
