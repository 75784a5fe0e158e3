/**
 * A fair (FIFO) counting semaphore. Each holder has one or more of its permits.
 *
 *     semaphore/<name>//limit                        the limit in decimal, on the lease of the client that set it
 *     semaphore/<name>//line/of<limit>-<lease>.<n>   a holder or waiter; value: its permits, then a space and its label
 *
 * The limit key can expire while other clients hold permits, so their keys repeat the limit. A limit key that an early
 * release has stored has no lease.
 *
 *     create revision ──▶   2   1 │ 3   1          limit 4: the first two hold 3 permits. The third waits until 3 are free,
 *                                                  and the last waits behind it although one permit is free.
 *
 * Guarantees: the permits held never exceed the limit, as judged by the holders' own clocks. Permits are granted in
 * arrival order, so small requests cannot starve a large one. The notes on leases and lost responses in `mutex.ts` also
 * apply.
 *
 * Not guaranteed: an order among concurrent holders. Fencing tokens increase with each holder, but a smaller token may
 * still be valid. Protect writes with `{ lock: permit }` instead of comparing tokens.
 *
 * Errors: `MISMATCH` if the name is in use with a different limit. To change the limit, release all permits and delete
 * the limit key.
 */

import { checkOptions, required, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { byteStringOfText, textOf } from "../../shared/wire/byte-string.ts";
import {
  type ByteString,
  type KeyValue,
  type RangeResult,
  type RequestOp,
  SortOrder,
  SortTarget,
} from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import { isResponseLost, noSpaceOf } from "../connection/no-space.ts";
import { processIdentity, processLabel } from "../connection/process-identity.ts";
import type { ReadOptions, Store } from "../connection/store.ts";
import { hasCode, isRetryable, type OperationContext } from "../context/operation-context.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import { comparison, getOp, isAbsent, prefixRange, putOp, rangeAt, rangeRequest } from "../kv/requests.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { SharedState } from "../session/shared-state.ts";
import { type TimedLock, timeLockWait } from "../telemetry/lock-wait.ts";
import { mismatch } from "./errors.ts";
import type { HoldOptions } from "./held-lock.ts";
import { Hold, type WaiterKey, whileHeld } from "./hold.ts";
import { startAcquisition } from "./hold-state.ts";
import { HOLD, sessionSourceOf, WITH_TTL } from "./option-rules.ts";
import { monitorOwnHolds, withPermits } from "./own-holds.ts";
import { PermitQueue } from "./permit-queue.ts";
import {
  type Contender,
  contender,
  countIfAllOp,
  countIn,
  type JoinedWaiter,
  predecessorsOp,
  type QueueView,
  WaitQueue,
} from "./wait-queue.ts";
import { withWaiterLimit } from "./waiter-limit.ts";
import { withSession } from "./with-session.ts";

/** Options for `Semaphore`. */
export interface SemaphoreOptions {
  /** The total number of permits. All clients must use the same value for a name. */
  readonly permits: number;
  /** The session to use. Default: the client's shared session. */
  readonly session?: Session;
  /** How long a crashed holder blocks others, in ms, rounded up to whole seconds. Default: `sessionTtlMs`. */
  readonly ttlMs?: number;
  /** Identifies this holder or waiter to other clients. Default: `host:pid`. */
  readonly label?: string;
}

const SEMAPHORE: Spec<SemaphoreOptions> = { ...WITH_TTL, permits: required(is.integer(1)), label: is.remark };

/** A request that depends on more keys than this avoids reading them. */
const MAX_READ_KEYS = 16;
/** The values `1` and `1 <label>` sort before this one, and those of all larger requests after it. */
const AFTER_ONE_PERMIT = "1!";

const permitQueues = new SharedState<PermitQueue>();

/** Options for acquiring permits. */
export interface AcquireOptions extends HoldOptions {
  /** The number of permits to acquire atomically. Default 1. */
  readonly permits?: number;
}

/** One or more acquired permits. */
export class Permit extends Hold {}

/** A holder or waiter of a semaphore. */
export interface PermitContender extends Contender {
  readonly permits: number;
  readonly holds: boolean;
}

/**
 * A fair (first come, first served) counting semaphore. With several holders, fencing tokens cannot identify a stale
 * one, so protect writes with the `lock` option.
 *
 * Once the session of the client that set the limit has ended and no holder or waiter remains, the semaphore has no
 * keys.
 */
export class Semaphore {
  readonly name: string;
  readonly permits: number;
  readonly #timed: TimedLock;
  readonly #source: SessionSource;
  readonly #limitKey: ByteString;
  readonly #queue: WaitQueue;
  readonly #label: string;
  readonly #acquireSpec: Spec<AcquireOptions>;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name or `permits` is invalid */
  constructor(source: SessionSource, name: string, options: SemaphoreOptions) {
    options = checkOptions("semaphore", options, SEMAPHORE);
    const { permits, label = processLabel(processIdentity(source.store)) } = options;
    const prefix = namePrefix("semaphore", name);
    this.name = name;
    this.permits = permits;
    this.#timed = { clock: source.store.clock, kind: "semaphore", name };
    this.#source = sessionSourceOf("semaphore", source, options);
    this.#limitKey = `${prefix}limit`;
    this.#queue = new WaitQueue(source.store, `${prefix}line/`, describeNamed("semaphore", name), {
      labelOf: (kv) => textOf(this.#parse(kv.key, kv.value).label),
    });
    this.#label = label;
    this.#acquireSpec = { ...HOLD, permits: is.integer(1, permits) };
  }

  /** Waits until enough permits are free and all earlier waiters have been served. */
  async acquire(rawOptions: AcquireOptions = {}): Promise<Permit> {
    const { permits = 1, ...options } = checkOptions("semaphore.acquire", rawOptions, this.#acquireSpec);
    const assign = startAcquisition(options, "semaphore");
    const acquiring = withSession(this.#source, { ...options, label: this.#queue.description }, (session, ctx) =>
      withWaiterLimit(this.#queue, ctx, async () => {
        const joined = await this.#join(session, permits, ctx);
        return await this.#queue.leaveOnError(joined, this.#waitForPermits(joined, permits, ctx), ctx);
      }),
    );
    void monitorOwnHolds(this.#source.store.clock, this.#queue.description, acquiring, {
      wanted: permits,
      limit: this.permits,
    });
    const waiter = await timeLockWait(this.#timed, acquiring);
    return assign(withPermits(new Permit(this.#queue.description, waiter), permits));
  }

  /**
   * Acquires permits without waiting. Returns null if too few are free or there are waiters.
   *
   * An unsuccessful call briefly appears as a waiter in `status()`.
   */
  async tryAcquire(rawOptions: AcquireOptions = {}): Promise<Permit | null> {
    const { permits = 1, ...options } = checkOptions("semaphore.tryAcquire", rawOptions, this.#acquireSpec);
    const assign = startAcquisition(options, "semaphore");
    const waiter = await withSession(
      this.#source,
      { ...options, label: this.#queue.description },
      async (session, ctx): Promise<WaiterKey | null> => {
        const joined = await this.#join(session, permits, ctx);
        return await this.#queue.leaveOnError(joined, this.#grantOrLeave(joined, permits, ctx));
      },
    );
    return waiter === null ? null : assign(withPermits(new Permit(this.#queue.description, waiter), permits));
  }

  /**
   * Acquires permits, runs `use`, then releases them.
   * @throws QuorateError if they are lost before `use` finishes
   */
  async run<T>(use: (permit: Permit) => Promise<T>, options?: AcquireOptions): Promise<T> {
    is.callback(use, "semaphore.run", "use");
    options = checkOptions("semaphore.run", options, this.#acquireSpec);
    return await whileHeld(await this.acquire(options), use);
  }

  /** Returns all holders and waiters, in queue order. */
  async status(options?: ReadOptions): Promise<readonly PermitContender[]> {
    options = checkOptions("semaphore.status", options, is.READ);
    const { key, rangeEnd } = prefixRange(this.#queue.prefix);
    const order = { sortOrder: SortOrder.ascend, sortTarget: SortTarget.create };
    const { kvs } = await this.#store.range(rangeRequest(key, { rangeEnd, ...order }), options);
    let taken = 0;
    return kvs.map((kv) => {
      const { permits, label } = this.#parse(kv.key, kv.value);
      taken += permits;
      return { ...contender(kv), label: textOf(label), permits, holds: taken <= this.permits };
    });
  }

  get #store(): Store {
    return this.#source.store;
  }

  get #waiterPrefix(): ByteString {
    return `${this.#queue.prefix}of${this.permits}-`;
  }

  async #join(session: Session, permits: number, ctx: OperationContext): Promise<JoinedWaiter> {
    const joinOptions = {
      prefix: this.#waiterPrefix,
      value: byteStringOfText(this.#label === "" ? `${permits}` : `${permits} ${this.#label}`),
      compare: [comparison(this.#limitKey, { value: `${this.permits}` })],
      reads: [this.#joinOp(permits)],
    };
    for (;;) {
      const joined = await this.#queue.tryJoin(session, ctx, joinOptions);
      if (joined !== null) return joined;
      await this.#ensureLimit(session, ctx);
    }
  }

  /**
   * Creates the limit key if it is absent and no holder or waiter uses a different limit. After a lost response or a
   * transient error, sleeps and returns so that the caller retries.
   * @throws QuorateError `MISMATCH` if a different limit is in use
   */
  async #ensureLimit(session: Session, ctx: OperationContext): Promise<void> {
    const all = prefixRange(`${this.#queue.prefix}of`);
    const same = prefixRange(this.#waiterPrefix);
    const conflicts = [
      { key: this.#limitKey, rangeEnd: "" },
      { key: all.key, rangeEnd: same.key },
      { key: same.rangeEnd, rangeEnd: all.rangeEnd },
    ];
    const request = {
      compare: conflicts.map(({ key, rangeEnd }) => isAbsent(key, rangeEnd)),
      success: [putOp(this.#limitKey, `${this.permits}`, session.id)],
      failure: conflicts.map(({ key, rangeEnd }) => getOp(key, { rangeEnd, limit: 1 })),
    };
    try {
      const { succeeded, responses } = await ctx.race(this.#store.txn(request, ctx.callOptions()));
      if (succeeded) return countLimitKey(session, this.#queue.description);
      const [limit, before, after] = conflicts.map((_, index) => rangeAt(responses, index).kvs[0]);
      const found = limit?.value ?? (before ?? after)?.key.slice(all.key.length).split("-")[0];
      if (found !== `${this.permits}`) throw mismatch(this.#queue.description, `${found} permits`, `${this.permits}`);
    } catch (error) {
      if (hasCode(error, "LEASE_NOT_FOUND")) session.gone(error);
      ctx.throwIfDone();
      // A retry after a lost response is safe, because it finds the limit in the limit key, whichever client set it.
      if (!isResponseLost(error) && !isRetryable(error)) throw noSpaceOf(error) ?? error;
      await ctx.sleep(new Backoff(this.#store.random, 100).next());
    }
  }

  async #waitForPermits(waiter: JoinedWaiter, wanted: number, ctx: OperationContext): Promise<WaiterKey> {
    const { view, session } = waiter;
    if (view !== null && this.#fits(view, wanted)) return waiter;
    const keysAhead = countIn(view);
    if (keysAhead === null) return await this.#waitByReading(waiter, view, wanted, ctx);
    const permitsOf = (kv: KeyValue): number => this.#parse(kv.key, kv.value).permits;
    const create = (): PermitQueue => new PermitQueue(this.#queue, this.permits, permitsOf);
    const shared = permitQueues.get(session, this.#waiterPrefix, create);
    shared.waiting += 1;
    try {
      const fits = await shared.waitForTurn({ ...waiter, keysAhead }, ctx);
      if (!fits) return await this.#waitByReading(waiter, null, wanted, ctx);
      await this.#queue.repeat(ctx, () => this.#queue.readAsWaiter(waiter, [], ctx));
      return waiter;
    } finally {
      shared.waiting -= 1;
    }
  }

  #waitByReading(
    waiter: WaiterKey,
    firstView: QueueView | null,
    wanted: number,
    ctx: OperationContext,
  ): Promise<WaiterKey> {
    return this.#queue.repeat(ctx, async () => {
      const view = firstView ?? (await this.#readPredecessors(waiter, wanted, ctx));
      firstView = null;
      const ahead = this.#permitsAhead(view);
      let taken = sum(ahead);
      if (taken + wanted <= this.permits) return waiter;
      const isEnough = (key: ByteString): boolean => {
        taken -= ahead.get(key) ?? 0;
        ahead.delete(key);
        return taken + wanted <= this.permits;
      };
      await this.#queue.watchDeletions(rangeAround([...ahead.keys()]), view.revision, isEnough, ctx);
      return null;
    });
  }

  async #grantOrLeave(waiter: JoinedWaiter, wanted: number, ctx: OperationContext): Promise<WaiterKey | null> {
    if (this.#fits(waiter.view ?? (await this.#readPredecessors(waiter, wanted, ctx)), wanted)) return waiter;
    this.#queue.leave(waiter);
    return null;
  }

  #fits(view: QueueView, wanted: number): boolean {
    return (countIn(view) ?? sum(this.#permitsAhead(view))) + wanted <= this.permits;
  }

  /** Builds the read of a join. If each key in the queue has one permit, their number is enough. */
  #joinOp(wanted: number): RequestOp {
    const read = this.#predecessorsOp(wanted);
    if (this.permits - wanted < MAX_READ_KEYS) return read;
    return countIfAllOp(this.#queue.prefix, "<", AFTER_ONE_PERMIT, [read]);
  }

  #readPredecessors(waiter: WaiterKey, wanted: number, ctx: OperationContext): Promise<QueueView> {
    return this.#queue.readAsWaiter(waiter, [this.#predecessorsOp(wanted, waiter.revision)], ctx);
  }

  /**
   * Builds a read of the nearest keys created before revision `before` (default: now). Each of them needs at least one
   * permit, so `permits - wanted + 1` keys are enough to decide whether the request fits. This keeps the cost per
   * waiter independent of the queue's length.
   */
  #predecessorsOp(wanted: number, before?: number): RequestOp {
    return predecessorsOp(this.#queue.prefix, before, this.permits - wanted + 1);
  }

  /** Returns the number of permits that each key in `view` holds or is waiting for. */
  #permitsAhead(view: QueueView): Map<ByteString, number> {
    return new Map(rangeIn(view).kvs.map((kv) => [kv.key, this.#parse(kv.key, kv.value).permits]));
  }

  #parse(key: ByteString, value: ByteString): { readonly permits: number; readonly label: string } {
    const [, digits, label = ""] = /^([1-9][0-9]{0,15})(?: (.*))?$/s.exec(value) ?? [];
    if (digits === undefined)
      throw mismatch(this.#queue.description, `${JSON.stringify(value)} in ${key}`, "a number of permits");
    return { permits: Number(digits), label };
  }
}

const MANY_LIMIT_KEYS = 1_000;
const limitKeyCounts = new WeakMap<Session, number>();

/** Warns about a session with many limit keys. They must stay, because an idle name needs its key to report `MISMATCH`. */
function countLimitKey(session: Session, description: string): void {
  const count = (limitKeyCounts.get(session) ?? 0) + 1;
  limitKeyCounts.set(session, count);
  if (count !== MANY_LIMIT_KEYS + 1) return;
  const subject = `one session has set the limits of over ${MANY_LIMIT_KEYS} semaphores`;
  const problem = "each leaves a key until the session ends, and other writes wait while the store deletes them all";
  const remedy = "for a short-lived name, pass { session } from q.session(), and close that session after use";
  const message = `${description}: ${subject}; ${problem}; ${remedy}`;
  logOf(session.store.clock).warnOnce(message, "QUORATE_SEMAPHORE_NAMES", subject);
}

/**
 * Returns the smallest range that contains all of `keys`. Watching the whole queue instead would notify every waiter of
 * every deletion.
 */
function rangeAround(keys: readonly ByteString[]): { readonly key: ByteString; readonly rangeEnd: ByteString } {
  const sorted = keys.toSorted();
  return { key: sorted[0] ?? "", rangeEnd: `${sorted.at(-1)}\0` };
}

/** Returns the result of the view's first read, which may be nested. */
function rangeIn({ responses }: QueueView): RangeResult {
  const [first] = responses;
  return rangeAt(first?.type === "txn" ? first.result.responses : responses, 0);
}

function sum(permits: ReadonlyMap<ByteString, number>): number {
  let total = 0;
  for (const count of permits.values()) total += count;
  return total;
}
