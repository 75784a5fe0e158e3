/**
 * Several locks at once: all or none.
 *
 *     lock/<name>//…    the keys of the locks themselves (`mutex.ts`): who holds one of them alone excludes who wants all
 *
 * Promises: it never waits for ever because of an order: the locks are taken one after the other in the order of their
 * names, the same for everybody, so that nobody who holds a later one waits for an earlier one. When it is given up or
 * one cannot be had, those that were taken are released. They hang on one session: all are held, or none.
 *
 * Does not promise: fairness across locks; at each lock it stands in line like all others. That no deadlock comes from
 * locks of these names which a program holds beside, taken in another order.
 *
 * Source: Havender 1968, ordering resources.
 */

import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { CallOptions } from "../connection/store.ts";
import { type OperationContext } from "../context/operation-context.ts";
import { described, namePrefix } from "../kv/names.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { timeLockWait } from "../telemetry/lock-wait.ts";
import { Entrance } from "./acquirer.ts";
import { Hold, type Place } from "./hold.ts";
import { ACQUIRE, IN_SESSION } from "./option-rules.ts";
import { Line } from "./wait-queue.ts";
import { admit } from "./with-session.ts";

/** Options for `MultiLock`. */
export interface MultiLockOptions {
  /** The session to use. Default: the client's shared session. */
  readonly session?: Session;
  /** Identifies this holder or waiter to other clients. Default: none. */
  readonly label?: string;
}

const MULTI_LOCK: Spec<MultiLockOptions> = { ...IN_SESSION, label: is.remark };

/** Locks that are held together. */
export class MultiHold implements AsyncDisposable {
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
  readonly #what: string;
  readonly #entrances: ReadonlyMap<string, Entrance>;

  /** @throws QuorateError `INVALID_ARGUMENT` if `names` is empty or contains an invalid name */
  constructor(source: SessionSource, names: readonly string[], options: MultiLockOptions = {}) {
    names = is.listOf(is.nameOf("lock"), 1)(names, "multiLock", "names");
    const { session, label = "" } = checkOptions("multiLock", options, MULTI_LOCK);
    this.#source = session ?? source;
    // By their keys, which are bytes: the same order in every language and locale.
    const prefixes = new Map(names.map((name) => [namePrefix("lock", name), name]));
    const sorted = [...prefixes].sort(([a], [b]) => (a < b ? -1 : 1));
    this.names = sorted.map(([, name]) => name);
    this.#what = this.names.map((name) => described("lock", name)).join(" and ");
    this.#entrances = new Map(
      sorted.map(([prefix, name]) => {
        const line = new Line(source.store, prefix, described("lock", name));
        return [name, new Entrance(this.#source, { line, prefix, blocking: prefix, label })];
      }),
    );
  }

  /** Waits for all locks. @throws QuorateError on timeout, abort or loss of a waiter key; no lock is then held */
  async acquire(options?: CallOptions): Promise<MultiHold> {
    options = checkOptions("multiLock.acquire", options, ACQUIRE);
    const entering = admit(this.#source, { ...options, what: this.#what }, (session, ctx) => this.#enter(session, ctx));
    return this.#hold(await timeLockWait({ clock: this.#source.store.clock, kind: "multiLock" }, entering));
  }

  /** Acquires all locks without waiting. Returns null if any has a holder or waiter. */
  async tryAcquire(options?: CallOptions): Promise<MultiHold | null> {
    options = checkOptions("multiLock.tryAcquire", options, ACQUIRE);
    const places = await admit(this.#source, { ...options, what: this.#what }, (session, ctx) =>
      this.#tryEnter(session, ctx),
    );
    return places === null ? null : this.#hold(places);
  }

  /** Acquires all locks, runs `use`, then releases them. @throws QuorateError if they are lost before `use` finishes */
  async run<T>(use: (locks: MultiHold) => Promise<T>, options?: CallOptions): Promise<T> {
    is.callback(use, "multiLock.run", "use");
    options = checkOptions("multiLock.run", options, ACQUIRE);
    await using locks = await this.acquire(options);
    const result = await use(locks);
    locks.assertHeld();
    return result;
  }

  async #enter(session: Session, ctx: OperationContext): Promise<ReadonlyMap<string, Place>> {
    const places = new Map<string, Place>();
    try {
      for (const [name, entrance] of this.#entrances) places.set(name, await entrance.enterIn(session, ctx));
      return places;
    } catch (error) {
      this.#leave(places);
      throw error;
    }
  }

  async #tryEnter(session: Session, ctx: OperationContext): Promise<ReadonlyMap<string, Place> | null> {
    const places = new Map<string, Place>();
    let all = false;
    try {
      for (const [name, entrance] of this.#entrances) {
        const place = await entrance.tryEnterIn(session, ctx);
        if (place === null) return null;
        places.set(name, place);
      }
      all = true;
      return places;
    } finally {
      if (!all) this.#leave(places);
    }
  }

  #leave(places: ReadonlyMap<string, Place>): void {
    for (const [name, place] of places) this.#entrances.get(name)?.line.leave(place);
  }

  #hold(places: ReadonlyMap<string, Place>): MultiHold {
    const locks = new Map([...places].map(([name, place]) => [name, new Hold(described("lock", name), place)]));
    return new MultiHold(locks);
  }
}
