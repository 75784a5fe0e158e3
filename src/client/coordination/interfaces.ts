/** Backend-neutral interfaces. `Quorate` and the clients for Redis, ZooKeeper, Consul and Kubernetes satisfy them. */

import type { LockHolder } from "../../errors.ts";
import type { CallOptions, StoreState } from "../connection/store.ts";
import type { Capabilities } from "./capabilities.ts";
import type { CounterLayout, CounterOptions } from "./counter-options.ts";
import type { HeldLock, HoldOptions } from "./held-lock.ts";
import type { KeepLeadingOptions, LeaderWork } from "./keep-leading.ts";
import type { RateLimiterOptions } from "./rate-limit/options.ts";
import type { AcquireOptions } from "./semaphore.ts";

export type { LockHolder } from "../../errors.ts";
export type { Capabilities, PrimitiveName } from "./capabilities.ts";
export type { HeldLock, HoldOptions } from "./held-lock.ts";
export type { KeepLeadingOptions, LeaderWork } from "./keep-leading.ts";

/** The methods that locks, semaphores and both sides of a read-write lock share. */
export interface Acquirable<Options extends CallOptions = HoldOptions> {
  /**
   * Waits for the resource. `timeoutMs: 0` tries once.
   * @throws QuorateError `TIMEOUT`, `ABORTED`
   */
  acquire(options?: Options): Promise<HeldLock>;
  /** Acquires the resource without waiting, or returns null. */
  tryAcquire(options?: Options): Promise<HeldLock | null>;
  /**
   * Acquires the resource, runs `use`, then releases it.
   * @throws QuorateError if it is lost before `use` finishes
   */
  run<T>(use: (lock: HeldLock) => Promise<T>, options?: Options): Promise<T>;
}

/** A lock of any backend, with one holder at a time. */
export interface DistributedLock extends Acquirable {
  readonly name: string;
}

/** A lock of any backend for many readers or one writer. */
export interface DistributedReadWriteLock {
  readonly name: string;
  readonly read: Acquirable;
  readonly write: Acquirable;
}

/** A counting semaphore of any backend. */
export interface DistributedSemaphore<Options extends CallOptions = HoldOptions> extends Acquirable<Options> {
  readonly name: string;
  /** The total number of permits. */
  readonly permits: number;
}

/** The leadership of an election on any backend. */
export interface HeldLeadership extends HeldLock {
  /**
   * Publishes a new value to observers.
   * @throws QuorateError if the leadership has ended
   */
  proclaim(value: string, options?: CallOptions): Promise<void>;
  /** An alias of `release`. */
  resign(options?: CallOptions): Promise<void>;
}

/** The leader of an election on any backend. */
export interface ElectedLeader {
  /** The leader's fencing token, or 0 if the leader uses the backend's own client library and has no token. */
  readonly fence: bigint;
  /** The value that the leader published. */
  readonly value: string;
}

/** A leader election on any backend. */
export interface DistributedElection {
  readonly name: string;
  /**
   * Waits until this candidate is elected.
   * @param value the initial value to publish
   */
  campaign(value?: string, options?: CallOptions): Promise<HeldLeadership>;
  /**
   * Campaigns, runs `lead`, then resigns.
   * @throws QuorateError if the leadership is lost before `lead` finishes
   */
  run<T>(lead: (leadership: HeldLeadership) => Promise<T>, value?: string, options?: CallOptions): Promise<T>;
  /**
   * Runs `lead` whenever this candidate is elected, and campaigns again after losing leadership. Resolves when the
   * signal aborts, the client closes, or `lead` returns without being interrupted.
   */
  keepLeading(lead: LeaderWork<HeldLeadership>, value?: string, options?: KeepLeadingOptions): Promise<void>;
  /** Returns the current leader, or null if there is none. */
  leader(options?: CallOptions): Promise<ElectedLeader | null>;
  /** Yields the current leader, or null, and then changes of leader or value. Short-lived states may be skipped. */
  observe(options?: Pick<CallOptions, "signal">): AsyncGenerator<ElectedLeader | null, void, undefined>;
}

export type { CounterLayout, CounterOptions };

/** A counter on any backend. */
export interface DistributedCounter {
  readonly name: string;
  /** Returns the current value, initially 0. */
  get(options?: CallOptions): Promise<bigint>;
  /**
   * Adds an integer, by default 1, and returns the new value.
   * @throws QuorateError `OUTCOME_UNKNOWN`
   */
  add(delta?: bigint | number, options?: CallOptions): Promise<bigint>;
  /**
   * Sets the counter and returns the previous value.
   * @throws QuorateError `OUTCOME_UNKNOWN`
   */
  set(value: bigint | number, options?: CallOptions): Promise<bigint>;
}

/** Options for a rate limiter's `tryAcquire` and `acquire`. */
export interface RateAcquireOptions extends CallOptions {
  /** How much of `limit` the call uses, such as its number of tokens: a whole number from 1 to `limit`. Default 1. */
  readonly cost?: number;
}

/** What a rate limiter can still admit. Other callers may change it at any time. */
export interface RateLimiterStatus {
  /** The cost that still fits in the window: `limit` if none is open, and 0 during a pause. */
  readonly remaining: number;
  /**
   * The time in ms until the window or pause ends that bounds `remaining`, or 0 if there is none. It is accurate to
   * about a second, and on Redis to a millisecond.
   *
   * During a pause, it is the pause's end if the window would then have space, and otherwise the window's.
   */
  readonly resetMs: number;
  readonly paused: boolean;
}

/** A fixed-window rate limiter on any backend. */
export interface DistributedRateLimiter {
  readonly name: string;
  /** The most that a window admits: the number of calls, or the sum of their costs. */
  readonly limit: number;
  /** Counts the call without waiting. Returns false if its cost does not fit in the window, or during a pause. */
  tryAcquire(options?: RateAcquireOptions): Promise<boolean>;
  /** Waits until the call is counted. Waiters are not served in order. */
  acquire(options?: CallOptions): Promise<void>;
  /** Returns what remains of the limit, and for how long. It counts nothing. */
  status(options?: CallOptions): Promise<RateLimiterStatus>;
  /** Admits no call of any client for `durationMs`, up to 365 days. Of several pauses, the one that ends last decides. */
  pause(durationMs: number, options?: CallOptions): Promise<void>;
  /** Ends all pauses. The window keeps its count. */
  resume(options?: CallOptions): Promise<void>;
}

/** The election options that every backend supports. */
export interface DistributedElectionOptions {
  /** The TTL in ms, which decides how long a crashed holder blocks others. Default: the client's `sessionTtlMs`. */
  readonly ttlMs?: number;
}

/** The lock options that every backend supports. */
export interface DistributedLockOptions extends DistributedElectionOptions {
  /** Lets this object acquire the lock again while holding it. Its callers count as one owner. Default false. */
  readonly reentrant?: boolean;
  /** Identifies the holder to other clients. Default: `host:pid`. */
  readonly label?: string;
}

/** The semaphore options that every backend supports. */
export interface DistributedSemaphoreOptions extends Pick<DistributedLockOptions, "label" | "ttlMs"> {
  /** The total number of permits. All clients must use the same value for a name. */
  readonly permits: number;
}

/** A client of any backend. To require more primitives, write for example `CoordinationClient & CounterProvider`. */
export interface CoordinationClient extends AsyncDisposable {
  /** The features and guarantees of the backend. */
  readonly capabilities: Capabilities;
  /** Returns a distributed lock. */
  lock(name: string, options?: DistributedLockOptions): DistributedLock;
  /** Returns a leader election. */
  election(name: string, options?: DistributedElectionOptions): DistributedElection;
  /**
   * Aborts the callbacks of `run()` and `keepLeading()`, and gives them up to 2 s to return. Then cancels waiting calls,
   * releases everything held, and disconnects.
   */
  close(options?: CallOptions): Promise<void>;
}

/** A client that reports the state of its connection. Every backend's `connect` returns one. */
export interface StatusProvider {
  /**
   * Yields the current state and every change, and ends after `closed`. A backend's client is `connecting`, with the
   * cause, once it has made no progress for 10 s.
   */
  status(): AsyncIterable<StoreState>;
}

/** A client that has read-write locks. */
export interface ReadWriteLockProvider {
  /** Returns a lock that admits many readers or one writer. */
  readWriteLock(name: string, options?: Pick<DistributedLockOptions, "label" | "ttlMs">): DistributedReadWriteLock;
}

/** A client that has semaphores. */
export interface SemaphoreProvider {
  /** Returns a counting semaphore. Each acquisition takes one permit. */
  semaphore(name: string, options: DistributedSemaphoreOptions): DistributedSemaphore;
}

/** A client that has semaphores with `acquire({ permits })`. */
export interface WeightedSemaphoreProvider {
  /** Returns a counting semaphore. An acquisition can take several permits atomically. */
  semaphore(name: string, options: DistributedSemaphoreOptions): DistributedSemaphore<AcquireOptions>;
}

/** A client that has counters. */
export interface CounterProvider {
  /** Returns a distributed counter. */
  counter(name: string, options?: CounterOptions): DistributedCounter;
}

/** A client that has rate limiters. */
export interface RateLimiterProvider {
  /** Returns a fixed-window rate limiter shared by all clients. */
  rateLimiter(name: string, options: RateLimiterOptions): DistributedRateLimiter;
}

/** A lock, read-write lock or semaphore that can list its holders and waiters. */
export interface Inspectable<Status> {
  /**
   * Returns the holders, and the waiters that the server knows, in queue order.
   *
   * On backends other than Quorate and etcd, a contender that has no fencing token has `fence: 0n`.
   */
  status(options?: CallOptions): Promise<Status>;
}

/** The holder and waiters of a lock on any backend. A waiter's `fence` is 0 if the backend assigns it on acquisition. */
export interface DistributedLockStatus {
  readonly holder: LockHolder | null;
  readonly waiting: readonly LockHolder[];
}

/** A holder or waiter of a read-write lock on any backend. */
export interface DistributedSideContender extends LockHolder {
  readonly side: "read" | "write";
  readonly holds: boolean;
}

/** A holder or waiter of a semaphore on any backend. */
export interface DistributedPermitContender extends LockHolder {
  readonly permits: number;
  readonly holds: boolean;
}

/**
 * What a backend's `connect` returns: the client `C`, with `status()` on itself and on its locks, read-write locks and
 * semaphores. `Quorate` satisfies it too.
 */
export type WithStatus<C extends CoordinationClient> = StatusProvider &
  WithInspectable<C, "lock", DistributedLockStatus> &
  WithInspectable<C, "readWriteLock", readonly DistributedSideContender[]> &
  WithInspectable<C, "semaphore", readonly DistributedPermitContender[]> &
  C;

/** Adds `status()` to the result of the method `Name`, if `C` has that method. It must precede `C` in an intersection. */
export type WithInspectable<C, Name extends string, Status> =
  C extends Record<Name, (...args: infer Args) => infer Resource>
    ? Record<Name, (...args: Args) => Resource & Inspectable<Status>>
    : unknown;
