/**
 * Schedules the cryptographic work that unauthenticated clients can cause.
 *
 * One job runs at a time, because it shares libuv's thread pool with fsync. Source hosts are served round-robin, and so are
 * the users of a host. Among a user's jobs, the connection that has submitted the fewest goes first. A full queue rejects a job
 * of its heaviest client, so that other clients are still served.
 */
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import type { Call } from "../grpc-listener.ts";
import { RecentCache } from "./recent-cache.ts";

export type Requester = Pick<Call, "peer" | "onCancel">;

export interface CryptoTask<T> {
  /** Concurrent tasks with the same ID share one execution. */
  readonly id: string;
  /**
   * The user that the work is for. Null for all unknown users, so that a client cannot get a larger share of the queue
   * by inventing names.
   */
  readonly user: string | null;
  readonly run: () => Promise<T>;
}

/** Receives a job's result. Waiters are called synchronously, in the order of submission, and must not throw. */
export interface Waiter<T> {
  readonly resolve: (result: T) => void;
  readonly reject: (error: unknown) => void;
}

interface Job<T> extends CryptoTask<T> {
  readonly host: string;
  readonly connection: { submitted: number };
  readonly waiters: Set<Waiter<T>>;
}

const TRACKED_CONNECTIONS = 10_000;

export class CryptoQueue<T> {
  readonly #capacity: number;
  /** Queued and running jobs by ID. */
  readonly #jobs = new Map<string, Job<T>>();
  /** Queued jobs by host and user. Insertion order is the round-robin order, and no entry is empty. */
  readonly #hosts = new Map<string, Map<string | null, Set<Job<T>>>>();
  #connections = new RecentCache<{ submitted: number }>(TRACKED_CONNECTIONS);
  #running: Job<T> | null = null;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  /**
   * Queues a task. The waiter is rejected with TOO_MANY_REQUESTS if the job is evicted, and is rejected immediately if
   * the call is cancelled.
   */
  submit(call: Requester, task: CryptoTask<T>, waiter: Waiter<T>): void {
    const job = this.#jobs.get(task.id) ?? this.#enqueue(call, task);
    job.waiters.add(waiter);
    call.onCancel(() => {
      if (!job.waiters.delete(waiter)) return;
      if (job.waiters.size === 0 && job !== this.#running) this.#remove(job);
      waiter.reject(etcdErrors.requestCanceled());
    });
    if (this.#jobs.size > this.#capacity) this.#evict();
    if (this.#running === null) void this.#drain();
  }

  #enqueue(call: Requester, task: CryptoTask<T>): Job<T> {
    const address = call.peer?.address ?? "";
    const connection = this.#connections.get(address) ?? { submitted: 0 };
    connection.submitted += 1;
    this.#connections.set(address, connection);
    const job: Job<T> = { ...task, host: hostOf(call), connection, waiters: new Set() };
    const users = this.#hosts.get(job.host) ?? new Map<string | null, Set<Job<T>>>();
    users.set(job.user, (users.get(job.user) ?? new Set<Job<T>>()).add(job));
    this.#hosts.set(job.host, users);
    this.#jobs.set(job.id, job);
    return job;
  }

  async #drain(): Promise<void> {
    for (let job = this.#next(); job !== undefined; job = this.#next()) {
      this.#running = job;
      const notify = await job.run().then(
        (result) => (waiter: Waiter<T>) => waiter.resolve(result),
        (error: unknown) => (waiter: Waiter<T>) => waiter.reject(error),
      );
      this.#settle(job, notify);
    }
    this.#running = null;
    this.#connections = new RecentCache(TRACKED_CONNECTIONS);
  }

  #next(): Job<T> | undefined {
    const users = rotate(this.#hosts);
    const job = firstMax((users && rotate(users)) ?? [], ({ connection }) => -connection.submitted);
    if (job !== undefined) this.#dequeue(job);
    return job;
  }

  /**
   * Rejects one job. It picks the host with the most queued jobs, then that host's user with the most queued jobs. On a
   * tie, it picks the job that would run last.
   */
  #evict(): void {
    const lastMax = <V>(values: Iterable<V> | undefined, weight: (value: V) => number): V | undefined =>
      firstMax([...(values ?? [])].reverse(), weight);
    const users = lastMax(this.#hosts.values(), (host) => [...host.values()].reduce((sum, { size }) => sum + size, 0));
    const jobs = lastMax(users?.values(), ({ size }) => size);
    const job = lastMax(jobs, ({ connection }) => connection.submitted);
    if (job !== undefined) this.#settle(job, ({ reject }) => reject(etcdErrors.tooManyRequests()));
  }

  #settle(job: Job<T>, notify: (waiter: Waiter<T>) => void): void {
    this.#remove(job);
    const waiters = [...job.waiters];
    job.waiters.clear();
    for (const waiter of waiters) notify(waiter);
  }

  #remove(job: Job<T>): void {
    this.#dequeue(job);
    this.#jobs.delete(job.id);
  }

  #dequeue(job: Job<T>): void {
    const users = this.#hosts.get(job.host);
    const jobs = users?.get(job.user);
    jobs?.delete(job);
    if (jobs?.size === 0) users?.delete(job.user);
    if (users?.size === 0) this.#hosts.delete(job.host);
  }
}

/** Returns the client's address without its port, or an empty string for a call from the same process. */
export function hostOf({ peer }: Requester): string {
  return peer?.address.replace(/:\d+$/, "") ?? "";
}

/** Moves the first entry to the end and returns its value. */
function rotate<K, V>(map: Map<K, V>): V | undefined {
  const [first] = map;
  if (first === undefined) return undefined;
  map.delete(first[0]);
  map.set(...first);
  return first[1];
}

function firstMax<V>(values: Iterable<V>, weightOf: (value: V) => number): V | undefined {
  let best: V | undefined;
  let max = Number.NEGATIVE_INFINITY;
  for (const value of values) {
    const weight = weightOf(value);
    if (weight <= max) continue;
    best = value;
    max = weight;
  }
  return best;
}
