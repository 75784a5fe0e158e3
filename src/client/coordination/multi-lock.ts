/**
 * Acquires several locks, all or none.
 *
 *     lock/<name>//…    the ordinary lock keys (`mutex.ts`), so a holder of any one of the locks blocks the multi-lock
 *
 * Guarantees: multi-locks cannot deadlock with each other. Every client acquires the locks one at a time, sorted by
 * name, so none holds a later lock while it waits for an earlier one. If the call is cancelled or a lock cannot be
 * acquired, the locks acquired so far are released. All locks are attached to one session, so they expire together.
 *
 * Not guaranteed: fairness across locks; a multi-lock queues at each lock like any other waiter. A deadlock is still
 * possible if a client also acquires these locks individually in a different order.
 *
 * Source: Havender 1968 (resource ordering).
 */

import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import { asContext } from "../../shared/arguments/context.ts";
import * as is from "../../shared/arguments/rules.ts";
import { processIdentity, processLabel } from "../connection/process-identity.ts";
import type { CallOptions } from "../connection/store.ts";
import { runCallbackOf } from "../context/guesses/acquisitions.ts";
import { type OperationContext } from "../context/operation-context.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { timeLockWait } from "../telemetry/lock-wait.ts";
import { Acquirer } from "./acquirer.ts";
import type { HoldOptions } from "./held-lock.ts";
import { Hold, type WaiterKey } from "./hold.ts";
import { type AssignHold, startAcquisition, stateOf } from "./hold-state.ts";
import { ACQUIRE, HOLD, sessionSourceOf, WITH_TTL } from "./option-rules.ts";
import { monitorOwnHolds, runAsHolder } from "./own-holds.ts";
import { WaitQueue } from "./wait-queue.ts";
import { withSession } from "./with-session.ts";

/** Options for `MultiLock`. */
export interface MultiLockOptions {
  /** The session to use. Default: the client's shared session. */
  readonly session?: Session;
  /** How long a crashed holder blocks others, in ms, rounded up to whole seconds. Default: `sessionTtlMs`. */
  readonly ttlMs?: number;
  /** Identifies this holder or waiter to other clients. Default: `host:pid`. */
  readonly label?: string;
}

const MULTI_LOCK: Spec<MultiLockOptions> = { ...WITH_TTL, label: is.remark };

/** Locks that are held together. */
export class MultiHold implements AsyncDisposable {
  static {
    asContext(this.prototype);
  }

  /** The individual locks by name, in sorted order. */
  readonly locks: ReadonlyMap<string, Hold>;
  readonly #signal: AbortSignal;

  constructor(locks: ReadonlyMap<string, Hold>) {
    this.locks = locks;
    this.#signal = AbortSignal.any([...locks.values()].map(({ signal }) => signal));
  }

  /** The fencing token of each lock, by name. */
  get fences(): ReadonlyMap<string, bigint> {
    return new Map([...this.locks].map(([name, { fence }]) => [name, fence]));
  }

  /** Aborted when any lock is released or lost. The locks end together unless one is released individually. */
  get signal(): AbortSignal {
    for (const { session } of this.locks.values()) session.check();
    return this.#signal;
  }

  get held(): boolean {
    return [...this.locks.values()].every(({ held }) => held);
  }

  /** @throws QuorateError `RELEASED`, `SESSION_LOST` or another reason, if no longer held */
  assertHeld(): void {
    for (const lock of this.locks.values()) lock.assertHeld();
  }

  /** Releases all locks. See `Hold.release`. */
  async release(options?: CallOptions): Promise<void> {
    await Promise.all([...this.locks.values()].map((lock) => lock.release(options)));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.locks.values()].map((lock) => lock[Symbol.asyncDispose]()));
  }
}

/** Acquires several locks, all or none. Multi-locks use a fixed order, so they cannot deadlock with each other. */
export class MultiLock {
  /** The lock names, sorted and deduplicated. */
  readonly names: readonly string[];
  readonly #source: SessionSource;
  readonly #description: string;
  readonly #acquirers: ReadonlyMap<string, Acquirer>;

  /** @throws QuorateError `INVALID_ARGUMENT` if `names` is empty or contains an invalid name */
  constructor(source: SessionSource, names: readonly string[], options: MultiLockOptions = {}) {
    names = is.listOf(is.nameOf("lock"), 1)(names, "multiLock", "names");
    options = checkOptions("multiLock", options, MULTI_LOCK);
    const { label = processLabel(processIdentity(source.store)) } = options;
    this.#source = sessionSourceOf("multiLock", source, options);
    // Sort by the bytes of the key prefix, so that all clients use the same order regardless of their locale.
    const prefixes = new Map(names.map((name) => [namePrefix("lock", name), name]));
    const sorted = [...prefixes].sort(([a], [b]) => (a < b ? -1 : 1));
    this.names = sorted.map(([, name]) => name);
    this.#description = this.names.map((name) => describeNamed("lock", name)).join(" and ");
    this.#acquirers = new Map(
      sorted.map(([prefix, name]) => {
        const waitQueue = new WaitQueue(source.store, prefix, describeNamed("lock", name));
        return [name, new Acquirer(this.#source, { waitQueue, prefix, blockingPrefix: prefix, label })];
      }),
    );
  }

  /**
   * Waits for all locks.
   * @throws QuorateError on timeout, abort or loss of a waiter key; no lock is then held
   */
  async acquire(options?: HoldOptions): Promise<MultiHold> {
    options = checkOptions("multiLock.acquire", options, HOLD);
    const assign = startAcquisition(options);
    const acquiring = withSession(this.#source, { ...options, label: this.#description }, (session, ctx) =>
      this.#acquireAll(session, ctx),
    );
    for (const { waitQueue } of this.#acquirers.values())
      void monitorOwnHolds(waitQueue.store.clock, waitQueue.description, acquiring);
    return this.#createHold(
      assign,
      await timeLockWait({ clock: this.#source.store.clock, kind: "multiLock" }, acquiring),
    );
  }

  /** Acquires all locks without waiting. Returns null if any has a holder or waiter. */
  async tryAcquire(options?: HoldOptions): Promise<MultiHold | null> {
    options = checkOptions("multiLock.tryAcquire", options, HOLD);
    const assign = startAcquisition(options);
    const waiters = await withSession(this.#source, { ...options, label: this.#description }, (session, ctx) =>
      this.#tryAcquireAll(session, ctx),
    );
    return waiters === null ? null : this.#createHold(assign, waiters);
  }

  /**
   * Acquires all locks, runs `use`, then releases them.
   * @throws QuorateError if they are lost before `use` finishes
   */
  async run<T>(use: (locks: MultiHold) => Promise<T>, options?: CallOptions): Promise<T> {
    is.callback(use, "multiLock.run", "use");
    options = checkOptions("multiLock.run", options, ACQUIRE);
    const locks = await this.acquire(options);
    let result: T;
    try {
      for (const lock of locks.locks.values()) stateOf(lock)?.beginCallback();
      result = await runAsHolder(locks.locks.values(), () => runCallbackOf(locks, () => use(locks)));
      locks.assertHeld();
    } finally {
      await locks[Symbol.asyncDispose]();
    }
    for (const lock of locks.locks.values()) await stateOf(lock)?.assertHeldUntilRelease();
    return result;
  }

  async #acquireAll(session: Session, ctx: OperationContext): Promise<ReadonlyMap<string, WaiterKey>> {
    const waiters = new Map<string, WaiterKey>();
    try {
      for (const [name, acquirer] of this.#acquirers) waiters.set(name, await acquirer.acquireInSession(session, ctx));
      return waiters;
    } catch (error) {
      this.#releaseAll(waiters);
      throw error;
    }
  }

  async #tryAcquireAll(session: Session, ctx: OperationContext): Promise<ReadonlyMap<string, WaiterKey> | null> {
    const waiters = new Map<string, WaiterKey>();
    let acquiredAll = false;
    try {
      for (const [name, acquirer] of this.#acquirers) {
        const waiter = await acquirer.tryAcquireInSession(session, ctx);
        if (waiter === null) return null;
        waiters.set(name, waiter);
      }
      acquiredAll = true;
      return waiters;
    } finally {
      if (!acquiredAll) this.#releaseAll(waiters);
    }
  }

  #releaseAll(waiters: ReadonlyMap<string, WaiterKey>): void {
    for (const [name, waiter] of waiters) this.#acquirers.get(name)?.waitQueue.leave(waiter);
  }

  #createHold(assign: AssignHold, waiters: ReadonlyMap<string, WaiterKey>): MultiHold {
    const locks = new Map([...waiters].map(([name, waiter]) => [name, new Hold(describeNamed("lock", name), waiter)]));
    return assign(new MultiHold(locks), locks.values());
  }
}
