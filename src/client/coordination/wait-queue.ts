/**
 * A line of those who want something, in the order in which they came: the heart of all fair recipes.
 *
 *     <prefix><lease in hex>.<n>      one key a place, on the session's lease; its create revision is the place's number
 *     <prefix><lease in hex>          the same, made by another etcd client
 *
 *         join            turn                       leave, or the lease ends
 *     ───────▶ waiting ─────────▶ at the head ──────────▶ gone
 *                 └── waits for one key only: the nearest before it that stands in its way
 *
 * Promises: nobody overtakes. Who is told that it is its turn was, in one transaction, found to be in the line still (so
 * that its lease lived; etcd's lock once granted without that: Jepsen, etcd 3.4.3) and behind nobody who stands in
 * its way (the whole rule again, not only "the one I waited for is gone": that one may have left without ever having had
 * its turn, which gave etcd's read-write lock two writers, etcd 16221).
 *
 * The layout is that of etcd's own locks and elections (`concurrency.Mutex`), so that they wait for each other.
 */

import { assert } from "../../errors.ts";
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
import type { ReadOptions, Store } from "../connection/store.ts";
import { hasCode, isRetryable, type OperationContext } from "../context/operation-context.ts";
import { getOp, isAbsent, isCreatedAt, prefixRange, rangeAt, rangeRequest } from "../kv/requests.ts";
import type { Session } from "../session/session.ts";
import { evicted } from "./errors.ts";
import type { WaiterKey } from "./hold.ts";

/** A holder or waiter in a wait queue. */
export interface Contender {
  /** The lease ID of its session. */
  readonly lease: bigint;
  /** Its fencing token. Earlier arrivals have smaller tokens. */
  readonly fence: bigint;
  /** The label that it supplied. */
  readonly label: string;
}

export interface JoinOptions {
  /** The part of the line to stand in: keys begin with this. */
  readonly prefix: ByteString;
  readonly value?: ByteString;
  /** Join only if all of this holds. */
  readonly compare?: readonly Compare[];
  /** Read in the same transaction, before the place is taken. */
  readonly reads?: readonly RequestOp[];
}

/** What one who waits sees of the line at a revision. */
export interface QueueView {
  readonly responses: readonly ResponseOp[];
  readonly revision: number;
}

/** A place that was just taken; `view`: what `reads` gave; null: that answer was lost. */
export interface JoinedWaiter extends WaiterKey {
  readonly view: QueueView | null;
}

export class WaitQueue {
  readonly store: Store;
  /** Of all keys in the line. */
  readonly prefix: ByteString;
  /** For people: `lock "a"`. */
  readonly description: string;

  constructor(store: Store, prefix: ByteString, description: string) {
    this.store = store;
    this.prefix = prefix;
    this.description = description;
  }

  /** Takes a place. When the caller does not wait for it, the place is left as soon as it was got. */
  async join(session: Session, ctx: OperationContext, options: Omit<JoinOptions, "compare">): Promise<JoinedWaiter> {
    for (;;) {
      const waiter = await this.tryJoin(session, ctx, options);
      if (waiter !== null) return waiter;
    }
  }

  /** `join`; null: `compare` did not hold. */
  async tryJoin(session: Session, ctx: OperationContext, options: JoinOptions): Promise<JoinedWaiter | null> {
    const { prefix, value = "", compare = [], reads = [] } = options;
    // A key of its own for each attempt: what is found there later can only be this one's.
    const key = `${prefix}${session.id.toString(16)}.${session.nextNumber()}`;
    const request = { compare: [isAbsent(key), ...compare], success: reads, failure: [] };
    const settled = await session.writes.take(request, { key, value }, ctx);
    if (!settled.applied) return null;
    const { responses, revision } = settled;
    return { session, key, revision, view: responses === null ? null : { responses, revision } };
  }

  /** Gives a place up, for as long as that takes, in the background. */
  leave(waiter: WaiterKey): void {
    waiter.session.writes.discard(waiter.key, waiter.revision).catch(() => undefined);
  }

  /**
   * Waits until nobody who came before stands in the way. A place whose turn is not waited for is left.
   * @param place joined with `reads: [nearest(blocking)]`
   * @param blocking prefix of the keys that do: all of the line, or a part of it
   * @throws QuorateError `EVICTED`, or what ended the wait
   */
  async waitForHead(waiter: JoinedWaiter, blockingPrefix: ByteString, ctx: OperationContext): Promise<WaiterKey> {
    if (waiter.view !== null && rangeAt(waiter.view.responses, 0).kvs.length === 0) return waiter;
    return await this.leaveOnError(waiter, this.#waitForHead(waiter, blockingPrefix, ctx));
  }

  /** What `promise` gives; leaves the place when it is rejected. */
  async leaveOnError<T>(waiter: WaiterKey, promise: Promise<T>): Promise<T> {
    try {
      return await promise;
    } catch (error) {
      this.leave(waiter);
      throw error;
    }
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

  /** Reads in one transaction with the proof that the place is in the line still. @throws QuorateError `EVICTED` */
  async readAsWaiter(waiter: WaiterKey, reads: readonly RequestOp[], ctx: OperationContext): Promise<QueueView> {
    const request = { compare: [isCreatedAt(waiter.key, waiter.revision)], success: reads, failure: [] };
    const reply = await ctx.race(this.store.txn(request, ctx.callOptions()));
    if (!reply.succeeded) await throwKeyLost(waiter.session, this.description, ctx);
    return { responses: reply.responses, revision: reply.header.revision };
  }

  /** Resolves when a key that existed at a revision is deleted, or when that has to be looked at again. */
  async waitForDeletion(key: ByteString, revision: number, ctx: OperationContext): Promise<void> {
    await this.watchDeletions({ key, rangeEnd: "" }, revision, () => true, ctx);
  }

  /**
   * Tells of each key that is deleted after a revision until `isEnough` says so, or until one has to look again because
   * what happened is forgotten.
   */
  async watchDeletions(
    range: { readonly key: ByteString; readonly rangeEnd: ByteString },
    revision: number,
    isEnough: (key: ByteString) => boolean,
    ctx: OperationContext,
  ): Promise<void> {
    ctx.beforeBlocking();
    const watching = new AbortController();
    const watch = this.store.watch(
      { ...range, startRevision: revision + 1, prevKv: false, without: ["put"], progress: false },
      { signal: watching.signal },
    );
    const consumeEvents = async (): Promise<void> => {
      try {
        for await (const batch of watch) if (batch.events.some(({ kv }) => isEnough(kv.key))) return;
      } catch (error) {
        if (!hasCode(error, "COMPACTED")) throw error;
      }
    };
    try {
      await ctx.race(consumeEvents());
    } finally {
      watching.abort();
    }
  }

  /** All who are in it, in their order. */
  async contenders(options?: ReadOptions): Promise<readonly Contender[]> {
    const { key, rangeEnd } = prefixRange(this.prefix);
    const order = { sortOrder: SortOrder.ascend, sortTarget: SortTarget.create };
    const { kvs } = await this.store.range(rangeRequest(key, { rangeEnd, ...order }), options);
    return kvs.map(contender);
  }
}

export function contender(kv: KeyValue): Contender {
  return { lease: kv.lease, fence: BigInt(kv.createRevision), label: textOf(kv.value) };
}

/** Reads the latest, or so many, who came before a revision (default: now), of those whose keys begin with `prefix`. */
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
