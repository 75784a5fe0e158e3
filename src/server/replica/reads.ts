/**
 * Linearizable reads that wait: all calls of a turn share one read id, which the engine turns into an index; they are
 * answered when that index is applied here. A read changes nothing, so what is refused or gets lost on its way (a
 * change of leader, a broken link) is simply asked again until its deadline. Whichever question is answered first counts:
 * between continents every answer may take longer than it is waited for before the next question.
 */
import type { QuorateError } from "../../errors.ts";
import { PendingMap } from "../../shared/collections/pending-map.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";

interface Waiter {
  readonly done: (error: QuorateError | null) => void;
  readonly deadline: number;
  /** It has its index, or was answered: no further question is on its behalf. */
  isServed: boolean;
}

interface ReadIndexRequest {
  readonly waiters: readonly Waiter[];
  readonly sentAt: number;
  /** Another one is on behalf of the same waiters, or will be. */
  isRetried: boolean;
}

/** Ask again when the engine has not answered for this long: the question or its answer may be lost. */
const RETRY_INTERVAL_MS = 300;
/** After a refusal, give the cluster this long to find a leader. */
const REFUSAL_BACKOFF_MS = 20;

export class Reads {
  /** Not asked yet. */
  #queued: Waiter[] = [];
  readonly #inFlight = new PendingMap<ReadIndexRequest>();
  /** Have an index that is not applied yet; in order of index. */
  #indexed: { index: number; waiters: readonly Waiter[] }[] = [];
  #notBefore = 0;

  get waiting(): boolean {
    return this.#queued.length > 0 || this.#inFlight.size > 0 || this.#indexed.length > 0;
  }

  add(done: (error: QuorateError | null) => void, deadline: number): void {
    this.#queued.push({ done, deadline, isServed: false });
  }

  /** True if the engine should be asked now; then `ask` names the question. */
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

  /** The status changed: what was refused may be asked at once. */
  retryNow(): void {
    this.#notBefore = 0;
  }

  /** The engine's answer. */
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

  /** Asks anew what got no answer, answers what is overdue, and returns how many reads that were. */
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

function unserved({ waiters }: ReadIndexRequest): readonly Waiter[] {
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
