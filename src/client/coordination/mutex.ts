/**
 * A fair (first come, first served) distributed lock with one holder at a time.
 *
 *     lock/<name>//<lease>.<n>   one key for the holder and each waiter; value: its label
 *
 *     acquire ──▶ queued ──(no earlier key)──▶ held: Lock ──▶ released, or lost with its session
 *                   └─(abort or timeout)──▶ removed from the wait queue
 *
 * Guarantees: no two clients consider themselves the holder at the same time, each judging by its own clock, even if
 * clients die, are paused or are disconnected. Waiters acquire the lock in order of arrival. Each waiter watches only
 * its predecessor, so a release wakes one waiter. An acquisition whose response is lost neither acquires the lock twice
 * nor leaves a waiter key behind. If the holder dies, the lock is freed after its session's TTL.
 *
 * Not guaranteed: a paused holder's writes may arrive after those of the next holder. Check the fencing token (`fence`)
 * at the external resource, or write with `{ lock }`. A waiter that loses its session loses its position; with the
 * shared session it rejoins at the end of the queue.
 *
 * Failure modes: `TIMEOUT` and `ABORTED` if the caller stopped waiting, which removes it from the queue. `SESSION_LOST`
 * and `EVICTED` if the waiter key was lost.
 *
 * Sources: etcd's `concurrency.Mutex` (the key layout); Burrows 2006 (sequencers); Jepsen, etcd 3.4.3 (a lock granted
 * without checking the lease); etcd 19597 (a waiter that keeps waiting after its session has expired).
 */

import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { processIdentity, processLabel } from "../connection/process-identity.ts";
import type { CallOptions, ReadOptions } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { describeNamed, prefixOf } from "../kv/names.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { type TimedLock, timeLockWait } from "../telemetry/lock-wait.ts";
import { Acquirer } from "./acquirer.ts";
import type { HoldOptions } from "./held-lock.ts";
import { Hold, releaseKey, type WaiterKey, whileHeld } from "./hold.ts";
import { startAcquisition } from "./hold-state.ts";
import { ACQUIRE, HOLD, sessionSourceOf, WITH_TTL } from "./option-rules.ts";
import { Reentry } from "./reentry.ts";
import { type Contender, WaitQueue } from "./wait-queue.ts";

/** Options for `Mutex`. */
export interface MutexOptions {
  /** The session to use. Default: the client's shared session. */
  readonly session?: Session;
  /**
   * How long a crashed holder blocks others, in ms, rounded up to whole seconds. Default: `sessionTtlMs`.
   *
   * Locks, semaphores and elections with the same `ttlMs` share one extra session. The client revokes it within 5 s of
   * its last use, so do not attach other keys to it. If `session` is given too, `ttlMs` is ignored with a warning.
   */
  readonly ttlMs?: number;
  /**
   * Lets this object acquire the lock again while holding it. The lock is freed when every acquisition is released. All
   * callers that share the object count as one owner, because JavaScript has no thread identity. Default false.
   */
  readonly reentrant?: boolean;
  /**
   * Identifies this holder or waiter to other clients. Default: `host:pid`, as for read-write locks, multi-locks and
   * semaphores; none in `quorate/core` and `quorate/testing`.
   */
  readonly label?: string;
  /** The key prefix. Default `lock/<name>//`. Use `jobs/` to share the lock with `etcdctl lock jobs`. */
  readonly prefix?: string;
}

const MUTEX: Spec<MutexOptions> = { ...WITH_TTL, reentrant: is.boolean, label: is.remark, prefix: is.nonEmptyText };

/** An acquired lock. */
export class Lock extends Hold {}

/** A lock's holder and its waiters, in queue order. */
export interface LockStatus {
  readonly holder: Contender | null;
  readonly waiting: readonly Contender[];
}

/**
 * A fair (first come, first served) distributed lock. No lock can stop a paused holder from resuming after it has lost
 * the lock, so protect writes with a fencing token (`Hold.fence`) or the `lock` option.
 */
export class Mutex {
  readonly name: string;
  readonly #timed: TimedLock;
  readonly #source: SessionSource;
  readonly #acquirer: Acquirer;
  readonly #reentry: Reentry<WaiterKey> | null = null;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name is invalid */
  constructor(source: SessionSource, name: string, options: MutexOptions = {}) {
    options = checkOptions("lock", options, MUTEX);
    const prefix = prefixOf("lock", name, options.prefix);
    this.name = name;
    this.#timed = { clock: source.store.clock, kind: "lock", name };
    this.#source = sessionSourceOf("lock", source, options);
    const waitQueue = new WaitQueue(source.store, prefix, describeNamed("lock", name));
    this.#acquirer = new Acquirer(this.#source, {
      waitQueue,
      prefix,
      blockingPrefix: prefix,
      label: options.label ?? processLabel(processIdentity(source.store)),
    });
    if (options.reentrant === true) {
      this.#reentry = new Reentry(({ session }) => session.check(), releaseKey);
    }
  }

  /**
   * Waits for the lock.
   * @throws QuorateError on timeout, abort, or loss of the session or waiter key
   */
  async acquire(options?: HoldOptions): Promise<Lock> {
    options = checkOptions("lock.acquire", options, HOLD);
    const assign = startAcquisition(options);
    const { description } = this.#acquirer.waitQueue;
    if (this.#reentry === null)
      return assign(new Lock(description, await timeLockWait(this.#timed, this.#acquirer.acquire(options))));
    const { clock } = this.#source.store;
    const wait = { since: clock.now(), isNonBlocking: options.timeoutMs === 0 };
    using ctx = new OperationContext(clock, { ...options, label: description });
    const call = (): CallOptions => (options.timeoutMs === 0 ? options : { signal: ctx.signal });
    let hasJoined = false;
    const join = (): Promise<WaiterKey> => {
      hasJoined = true;
      return this.#acquirer.acquire(call());
    };
    const acquiring = this.#reentry.enter(ctx, join).catch(async (error: unknown) => {
      // A call that only waited for a concurrent call on this object has not looked up the holder yet.
      throw hasJoined ? error : await this.#acquirer.waitQueue.nameHolder(error, wait);
    });
    const { resource: waiter, drop } = await timeLockWait(this.#timed, acquiring);
    return assign(new Lock(description, waiter, drop));
  }

  /**
   * Acquires the lock without waiting. Returns null if it has a holder or waiter, unless it is reentrant and this
   * object already holds it.
   */
  async tryAcquire(options?: HoldOptions): Promise<Lock | null> {
    options = checkOptions("lock.tryAcquire", options, HOLD);
    const assign = startAcquisition(options);
    const { description } = this.#acquirer.waitQueue;
    const tryAcquireKey = (): Promise<WaiterKey | null> => this.#acquirer.tryAcquire(options);
    if (this.#reentry === null) {
      const waiter = await tryAcquireKey();
      return waiter === null ? null : assign(new Lock(description, waiter));
    }
    const entry = await this.#reentry.tryEnter(tryAcquireKey);
    return entry === null ? null : assign(new Lock(description, entry.resource, entry.drop));
  }

  /**
   * Acquires the lock, runs `use`, then releases it.
   * @throws QuorateError if the lock is lost before `use` finishes; another holder may have run concurrently
   */
  async run<T>(use: (lock: Lock) => Promise<T>, options?: CallOptions): Promise<T> {
    is.callback(use, "lock.run", "use");
    options = checkOptions("lock.run", options, ACQUIRE);
    return await whileHeld(await this.acquire(options), use);
  }

  /** Returns the current holder and waiters. */
  async status(options?: ReadOptions): Promise<LockStatus> {
    options = checkOptions("lock.status", options, is.READ);
    const [holder = null, ...waiting] = await this.#acquirer.waitQueue.contenders(options);
    return { holder, waiting };
  }
}
