/**
 * A FIFO wait queue, on which all fair recipes are built.
 *
 *     <prefix><lease in hex>.<n>      a waiter's key, on its session's lease; the create revision orders the queue
 *     <prefix><lease in hex>          the same, created by another etcd client
 *
 *      join            no blocking key              leave, or the lease expires
 *     ──────▶ waiting ─────────────────▶ at the head ────────────────────────────▶ deleted
 *                └── watches only one key: its nearest blocking predecessor
 *
 * Guarantees: no waiter overtakes another. A waiter proceeds only after a single transaction has confirmed two things:
 *
 * - Its key still exists, so its lease was alive. etcd's lock once omitted this check (Jepsen, etcd 3.4.3).
 * - No blocking key precedes it. The deletion of the watched key is not enough, because that waiter may have left
 *   without reaching the head. That mistake gave etcd's read-write lock two writers (etcd issue 16221).
 *
 * The key layout is that of etcd's own locks and elections (`concurrency.Mutex`), so both kinds of client can share a
 * queue.
 */

import { assert, type LockHolder } from "../../errors.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import {
  type ByteString,
  type Compare,
  type KeyValue,
  type RequestOp,
  type ResponseOp,
  SortOrder,
  SortTarget,
} from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import type { ReadOptions, Store, WatchRequest } from "../connection/store.ts";
import { hasCode, isRetryable, type OperationContext } from "../context/operation-context.ts";
import {
  comparison,
  getOp,
  isAbsent,
  isCreatedAt,
  prefixRange,
  type Relation,
  rangeAt,
  rangeRequest,
} from "../kv/requests.ts";
import type { Session } from "../session/session.ts";
import { evicted } from "./errors.ts";
import type { WaiterKey } from "./hold.ts";
import { HolderLookup, type TimedOutWait } from "./holder-lookup.ts";

/** A holder or waiter in a wait queue. */
export interface Contender {
  /** The lease ID of the contender's session. */
  readonly lease: bigint;
  /** The contender's fencing token. Earlier arrivals have smaller tokens. */
  readonly fence: bigint;
  /** The label that the contender supplied. */
  readonly label: string;
}

export interface JoinOptions {
  /** The prefix of the new waiter's key. It selects a section of the queue. */
  readonly prefix: ByteString;
  readonly value?: ByteString;
  /** Conditions that must all hold for the waiter to join. */
  readonly compare?: readonly Compare[];
  /** Reads to run in the same transaction, before the waiter's key is created. */
  readonly reads?: readonly RequestOp[];
}

/** The results of a waiter's reads of the queue, at one revision. */
export interface QueueView {
  readonly responses: readonly ResponseOp[];
  readonly revision: number;
}

/** A newly created waiter key. `view` holds the results of `JoinOptions.reads`, or null if the response was lost. */
export interface JoinedWaiter extends WaiterKey {
  readonly view: QueueView | null;
}

/** Where a recipe stores its holder. */
export interface HolderLayout {
  /** The holder's key. Default: the oldest key in the queue. */
  readonly key?: ByteString;
  /** Default: the key's value. */
  readonly labelOf?: (kv: KeyValue) => string;
}

const OLDEST_FIRST = { sortOrder: SortOrder.ascend, sortTarget: SortTarget.create };

const lookups = new WeakMap<Store, HolderLookup>();

export class WaitQueue {
  readonly store: Store;
  /** The prefix of all keys in the queue. */
  readonly prefix: ByteString;
  /** Describes the resource in error messages, such as `lock "a"`. */
  readonly description: string;
  readonly #holderLayout: HolderLayout;

  constructor(store: Store, prefix: ByteString, description: string, holderLayout: HolderLayout = {}) {
    this.#holderLayout = holderLayout;
    this.store = store;
    this.prefix = prefix;
    this.description = description;
  }

  /** Adds a waiter to the queue. If `ctx` ends first, the waiter's key is deleted as soon as it has been created. */
  async join(session: Session, ctx: OperationContext, options: Omit<JoinOptions, "compare">): Promise<JoinedWaiter> {
    for (;;) {
      const waiter = await this.tryJoin(session, ctx, options);
      if (waiter !== null) return waiter;
    }
  }

  /** Like `join`, but makes one attempt. Returns null if a condition in `compare` failed. */
  async tryJoin(session: Session, ctx: OperationContext, options: JoinOptions): Promise<JoinedWaiter | null> {
    const { prefix, value = "", compare = [], reads = [] } = options;
    // Each attempt uses a unique key, so a key found after a lost response must come from this attempt.
    const key = `${prefix}${session.id.toString(16)}.${session.nextNumber()}`;
    const request = { compare: [isAbsent(key), ...compare], success: reads, failure: [] };
    const settled = await session.writes.take(request, { key, value, isWaiter: true }, ctx);
    if (!settled.applied) return null;
    const { responses, revision } = settled;
    return { session, key, revision, view: responses === null ? null : { responses, revision } };
  }

  /** Deletes a waiter's key in the background, retrying until it is gone. */
  leave(waiter: WaiterKey): void {
    waiter.session.writes.discard(waiter.key, waiter.revision).catch(() => undefined);
  }

  /**
   * Waits until no blocking key precedes the waiter. Leaves the queue if the wait fails or is cancelled.
   * @param waiter must have joined with `reads: [predecessorsOp(blockingPrefix)]`
   * @param blockingPrefix the prefix of the keys that block this waiter: the whole queue, or a section of it
   * @throws QuorateError `EVICTED`, or the error that ended `ctx`
   */
  async waitForHead(waiter: JoinedWaiter, blockingPrefix: ByteString, ctx: OperationContext): Promise<WaiterKey> {
    if (waiter.view !== null && rangeAt(waiter.view.responses, 0).kvs.length === 0) return waiter;
    return await this.leaveOnError(waiter, this.#waitForHead(waiter, blockingPrefix, ctx), ctx);
  }

  /**
   * Returns the result of `promise`. If it rejects, leaves the queue and rethrows the error.
   * @param waitCtx the context of a wait for a holder; if it is given, a `TIMEOUT` names the holder
   */
  async leaveOnError<T>(waiter: WaiterKey, promise: Promise<T>, waitCtx?: OperationContext): Promise<T> {
    const since = this.store.clock.now();
    try {
      return await promise;
    } catch (error) {
      this.leave(waiter);
      if (waitCtx?.isDone !== true) throw error;
      const isOwn = ({ fence }: LockHolder): boolean => fence === BigInt(waiter.revision);
      const wait = { since, isNonBlocking: waitCtx.isNonBlocking, isOwn };
      throw await this.nameHolder(waitCtx.reason ?? error, wait);
    }
  }

  /** See `HolderLookup.explain`. Sends nothing while the store has no connection or no leader. */
  async nameHolder(error: unknown, wait: TimedOutWait): Promise<unknown> {
    const { store, prefix, description } = this;
    if (store.state.is !== "connected") return error;
    const lookup = lookups.get(store) ?? new HolderLookup(store.clock);
    lookups.set(store, lookup);
    return await lookup.explain(error, { key: prefix, description, readHolder: (ctx) => this.#readHolder(ctx) }, wait);
  }

  async #readHolder(ctx: OperationContext): Promise<LockHolder | null> {
    const { key, labelOf = (kv: KeyValue): string => textOf(kv.value) } = this.#holderLayout;
    const range = key === undefined ? prefixRange(this.prefix) : { key, rangeEnd: "" };
    const request = rangeRequest(range.key, { rangeEnd: range.rangeEnd, limit: 1, ...OLDEST_FIRST });
    const [kv] = (await this.store.range(request, ctx.callOptions())).kvs;
    return kv === undefined ? null : { label: labelOf(kv), fence: BigInt(kv.createRevision) };
  }

  async #waitForHead(waiter: JoinedWaiter, blockingPrefix: ByteString, ctx: OperationContext): Promise<WaiterKey> {
    const backoff = new Backoff(this.store.random);
    let { view } = waiter;
    for (;;) {
      try {
        view ??= await this.readAsWaiter(waiter, [predecessorsOp(blockingPrefix, waiter.revision)], ctx);
        const ahead = rangeAt(view.responses, 0).kvs[0];
        if (ahead === undefined) return waiter;
        const { createRevision } = ahead;
        assert(
          createRevision < waiter.revision,
          `${this.description}: the waiter at revision ${waiter.revision} would wait for the later waiter at ${createRevision}`,
        );
        await this.waitForDeletion(ahead.key, view.revision, ctx);
        backoff.reset();
      } catch (error) {
        ctx.throwIfDone();
        if (!isRetryable(error)) throw error;
        await ctx.sleep(backoff.next());
      }
      view = null;
    }
  }

  /**
   * Runs `reads` in a transaction that also checks that the waiter's key still exists.
   * @throws QuorateError `EVICTED` or `SESSION_LOST` if it does not
   */
  async readAsWaiter(waiter: WaiterKey, reads: readonly RequestOp[], ctx: OperationContext): Promise<QueueView> {
    const request = { compare: [isCreatedAt(waiter.key, waiter.revision)], success: reads, failure: [] };
    const reply = await ctx.race(this.store.txn(request, ctx.callOptions()));
    if (!reply.succeeded) await throwKeyLost(waiter.session, this.description, ctx);
    return { responses: reply.responses, revision: reply.header.revision };
  }

  /**
   * Waits until a key that existed at `revision` is deleted. Also resolves if the history since `revision` was
   * compacted, or after a store's mere hint of the deletion, so the caller must read the queue again.
   */
  async waitForDeletion(key: ByteString, revision: number, ctx: OperationContext): Promise<void> {
    await this.watchDeletions({ key, rangeEnd: "" }, revision, () => true, ctx);
  }

  /**
   * Calls `isEnough` for each key in `range` that is deleted after `revision`, until it returns true. Also resolves if
   * the history was compacted, or after a hint as in `waitForDeletion`, so the caller must read the queue again.
   */
  async watchDeletions(
    range: { readonly key: ByteString; readonly rangeEnd: ByteString },
    revision: number,
    isEnough: (key: ByteString) => boolean,
    ctx: OperationContext,
  ): Promise<void> {
    const mayEndAtDeletion = range.rangeEnd === "";
    await this.#watch([{ ...range, without: ["put"], mayEndAtDeletion }], revision, isEnough, ctx);
  }

  /** Like `waitForDeletion`, but for any change of one of `keys`. */
  async waitForChange(keys: readonly ByteString[], revision: number, ctx: OperationContext): Promise<void> {
    const ranges = keys.map((key) => ({ key, rangeEnd: "", without: [] }));
    await this.#watch(ranges, revision, () => true, ctx);
  }

  async #watch(
    ranges: readonly Pick<WatchRequest, "key" | "rangeEnd" | "without" | "mayEndAtDeletion">[],
    revision: number,
    isEnough: (key: ByteString) => boolean,
    ctx: OperationContext,
  ): Promise<void> {
    ctx.beforeBlocking();
    const watching = new AbortController();
    const consumeEvents = async (range: (typeof ranges)[number]): Promise<void> => {
      const request = { ...range, startRevision: revision + 1, prevKv: false, progress: false };
      try {
        for await (const batch of this.store.watch(request, { signal: watching.signal })) {
          if (batch.events.some(({ kv }) => isEnough(kv.key))) return;
        }
      } catch (error) {
        if (!hasCode(error, "COMPACTED")) throw error;
      }
    };
    try {
      await ctx.race(Promise.race(ranges.map(consumeEvents)));
    } finally {
      watching.abort();
    }
  }

  /** Repeats `attempt` until it returns a value other than null, and backs off after a retryable error. */
  async repeat<T>(ctx: OperationContext, attempt: () => Promise<T | null>): Promise<T> {
    const backoff = new Backoff(this.store.random);
    for (;;) {
      try {
        const result = await attempt();
        if (result !== null) return result;
        backoff.reset();
      } catch (error) {
        ctx.throwIfDone();
        if (!isRetryable(error)) throw error;
        await ctx.sleep(backoff.next());
      }
    }
  }

  /** Returns all holders and waiters, in queue order. */
  async contenders(options?: ReadOptions): Promise<readonly Contender[]> {
    const { key, rangeEnd } = prefixRange(this.prefix);
    const { kvs } = await this.store.range(rangeRequest(key, { rangeEnd, ...OLDEST_FIRST }), options);
    return kvs.map(contender);
  }
}

export function contender(kv: KeyValue): Contender {
  return { lease: kv.lease, fence: BigInt(kv.createRevision), label: textOf(kv.value) };
}

/**
 * Builds a read of the `limit` newest keys under `prefix` that were created before revision `before` (default: now).
 */
export function predecessorsOp(prefix: ByteString, before?: number, limit = 1): RequestOp {
  const { key, rangeEnd } = prefixRange(prefix);
  return getOp(key, {
    rangeEnd,
    limit,
    sortOrder: SortOrder.descend,
    sortTarget: SortTarget.create,
    ...(before === undefined ? {} : { maxCreateRevision: before - 1 }),
  });
}

/**
 * Builds a count of the keys under `prefix`, if there are any and the values of all stand in `relation` to `value`. See
 * `countIn`.
 */
export function countIfAllOp(
  prefix: ByteString,
  relation: Relation,
  value: ByteString,
  otherwise: readonly RequestOp[] = [],
): RequestOp {
  const { key, rangeEnd } = prefixRange(prefix);
  const compare = [comparison(key, { value }, relation, rangeEnd)];
  return {
    type: "txn",
    request: { compare, success: [getOp(key, { rangeEnd, countOnly: true })], failure: otherwise },
  };
}

/** Returns the result of a `countIfAllOp` that was the view's first read, or null if nothing was counted. */
export function countIn(view: QueueView | null): number | null {
  const response = view?.responses[0];
  return response?.type === "txn" && response.result.succeeded ? rangeAt(response.result.responses, 0).count : null;
}

/**
 * Reports why a session's key is missing.
 * @throws QuorateError `SESSION_LOST` if the lease has expired, otherwise `EVICTED`
 */
export async function throwKeyLost(session: Session, description: string, ctx: OperationContext): Promise<never> {
  if ((await ctx.race(session.store.leaseState(session.id, false, ctx.callOptions()))).ttlSeconds < 0) {
    session.gone();
    session.assertHeld();
  }
  throw evicted(description);
}
