/**
 * A double barrier: a fixed number of participants start together and finish together.
 *
 *     double-barrier/<name>//in/<lease>.<n>      a participant that has entered and not yet left; holds `parties`
 *     double-barrier/<name>//ready               the round has started; no further participant may join it
 *
 *     enter ──▶ in ──(`parties` are in)──▶ ready: `enter` resolves ──▶ leave ──(all have left)──▶ ready is deleted:
 *                                                                      `leave` resolves, and the next round may start
 *
 * Guarantees: `enter` resolves once `parties` participants have been in the barrier at the same time. `leave` resolves
 * once all participants of the round have left or died. A participant that arrives during a round waits for the next
 * one.
 *
 * Not guaranteed: a participant may already be dead when its round starts. If it dies after it was counted, it is
 * treated as having left. A round may have more than `parties` participants, because it includes any that arrive just
 * before it starts. The round does not wait for the larger `parties` of such a late arrival.
 *
 * Cost: in a large barrier, only the first arrival and those that find it nearly full watch all participants, and start the
 * round. A full barrier always has some of those, because its newest participants found all the earlier ones.
 *
 * Source: the ZooKeeper and etcd recipes of that name.
 */

import { checkOptions, required, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { type ByteString, type KeyValue, SortOrder, type TxnRequest } from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import { isResponseLost } from "../connection/no-space.ts";
import type { CallOptions } from "../connection/store.ts";
import { isRetryable, OperationContext, tryOnceIfZeroTimeout } from "../context/operation-context.ts";
import { listAndWatch } from "../kv/list-and-watch.ts";
import { readNamed } from "../kv/multi-read.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import { deleteOp, getOp, isAbsent, isCreatedAt, prefixRange, putOp, rangeAt } from "../kv/requests.ts";
import { clientClosed } from "../session/errors.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { evicted } from "./errors.ts";
import { Hold, type WaiterKey } from "./hold.ts";
import { IN_SESSION, JOIN } from "./option-rules.ts";
import { monitorOwnHolds } from "./own-holds.ts";
import { countIfAllOp, countIn, type JoinedWaiter, WaitQueue } from "./wait-queue.ts";
import { withSession } from "./with-session.ts";

/** Options for `DoubleBarrier`. */
export interface DoubleBarrierOptions {
  /** The number of participants. If those in the barrier disagree, the largest number applies, with a warning. */
  readonly parties: number;
  /** The session to use. Default: the client's shared session. */
  readonly session?: Session;
}

const DOUBLE_BARRIER: Spec<DoubleBarrierOptions> = { ...IN_SESSION, parties: required(is.integer(1)) };

/** This many of the last arrivals can start the round, so that one that is paused or dead does not delay it. */
const STARTERS = 8;
/** In a barrier of up to this size, watching all participants costs less than the requests that avoid it. */
const MAX_WATCHED = 32;

/** Participation in one round of a double barrier. */
export class Participation extends Hold {
  readonly #waitForOthers: (ctx: OperationContext) => Promise<void>;

  constructor(
    description: string,
    waiter: WaiterKey,
    waitForOthers: (ctx: OperationContext) => Promise<void>,
    drop?: () => Promise<void>,
  ) {
    super(description, waiter, drop);
    this.#waitForOthers = waitForOthers;
  }

  /** Leaves the barrier and waits for all other participants to leave. */
  async leave(options?: CallOptions): Promise<void> {
    options = checkOptions("participation.leave", options, is.CALL);
    using ctx = new OperationContext(this.session.store.clock, { ...tryOnceIfZeroTimeout(options), label: this.what });
    await this.release(options.timeoutMs === 0 ? ctx.callOptions() : options);
    await this.#waitForOthers(ctx);
  }
}

/**
 * A reusable barrier that participants enter and leave together. A participant that dies counts as having left.
 *
 * A participant that has been removed, because its session expired or its key was deleted, gets `SESSION_LOST` or
 * `EVICTED`.
 */
export class DoubleBarrier {
  readonly name: string;
  readonly parties: number;
  readonly #source: SessionSource;
  readonly #prefix: ByteString;
  readonly #readyKey: ByteString;
  readonly #waitQueue: WaitQueue;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name or `parties` is invalid */
  constructor(source: SessionSource, name: string, options: DoubleBarrierOptions) {
    const { parties, session } = checkOptions("doubleBarrier", options, DOUBLE_BARRIER);
    this.name = name;
    this.parties = parties;
    this.#source = session ?? source;
    this.#prefix = namePrefix("double-barrier", name);
    this.#readyKey = `${this.#prefix}ready`;
    this.#waitQueue = new WaitQueue(source.store, `${this.#prefix}in/`, describeNamed("double barrier", name));
  }

  /**
   * Enters the barrier and waits until `parties` participants have entered. If a round is in progress, first waits for
   * it to end.
   */
  async enter(options?: CallOptions): Promise<Participation> {
    options = checkOptions("doubleBarrier.enter", options, JOIN);
    const waiting = withSession(
      this.#source,
      { ...options, label: this.#waitQueue.description },
      async (session, ctx) => {
        const waiter = await this.#joinNextRound(session, ctx);
        return { waiter, round: await this.#waitQueue.leaveOnError(waiter, this.#waitForRoundStart(waiter, ctx)) };
      },
    );
    const { waiter, round } = await monitorOwnHolds(this.#source.store.clock, this.#waitQueue.description, waiting);
    return new Participation(
      this.#waitQueue.description,
      waiter,
      (ctx) => this.#waitForRoundEnd(ctx, round),
      () => this.#drop(waiter),
    );
  }

  /**
   * Deletes a participant's key. The last participant also ends the round, even if no participant is waiting in
   * `leave`.
   */
  async #drop({ session, key, revision }: WaiterKey): Promise<void> {
    const participants = prefixRange(this.#waitQueue.prefix);
    await session.writes.discard(key, revision);
    await session.writes.deleteIf(this.#readyKey, isAbsent(participants.key, participants.rangeEnd));
  }

  /** Creates a participant key. If a round is in progress, first waits for it to end. */
  async #joinNextRound(session: Session, ctx: OperationContext): Promise<JoinedWaiter> {
    const { prefix } = this.#waitQueue;
    const value = `${this.parties}`;
    const reads = this.parties > MAX_WATCHED ? [countIfAllOp(prefix, "=", value)] : [];
    for (;;) {
      const options = { prefix, value, reads, compare: [isAbsent(this.#readyKey)] };
      const waiter = await this.#waitQueue.tryJoin(session, ctx, options);
      if (waiter !== null) return waiter;
      await this.#waitForRoundEnd(ctx);
    }
  }

  /**
   * Waits until the participant's round starts. Returns the revision at which it started, which identifies the round.
   */
  async #waitForRoundStart(waiter: JoinedWaiter, ctx: OperationContext): Promise<number> {
    const earlier = countIn(waiter.view);
    if (earlier !== null && earlier < this.parties - STARTERS) return await this.#waitForReadyKey(waiter, ctx);
    let isFirstView = true;
    for await (const { kvs } of this.#watchKeys(ctx)) {
      if (kvs.get(waiter.key)?.createRevision !== waiter.revision) break;
      const ready = kvs.get(this.#readyKey);
      if (ready !== undefined) return ready.createRevision;
      // The participants are checked when this one arrives, and when the round could start.
      const isChecking = isFirstView || kvs.size >= this.parties;
      isFirstView = false;
      if (kvs.size < (isChecking ? this.#largestParties(kvs.values()) : this.parties)) {
        ctx.beforeBlocking();
        continue;
      }
      // Any participant may start the round. The first transaction succeeds, and the others have no effect.
      const compare = [isAbsent(this.#readyKey), isCreatedAt(waiter.key, waiter.revision)];
      await this.#commitWithRetries({ compare, success: [putOp(this.#readyKey, "")], failure: [] }, ctx);
    }
    ctx.throwIfDone();
    await this.#waitQueue.readAsWaiter(waiter, [], ctx);
    throw evicted(this.#waitQueue.description);
  }

  /** Waits until another participant starts the round. */
  #waitForReadyKey(waiter: WaiterKey, ctx: OperationContext): Promise<number> {
    const queue = this.#waitQueue;
    let { revision } = waiter;
    return queue.repeat(ctx, async () => {
      await queue.waitForChange([this.#readyKey, waiter.key], revision, ctx);
      const view = await queue.readAsWaiter(waiter, [getOp(this.#readyKey)], ctx);
      revision = view.revision;
      return rangeAt(view.responses, 0).kvs[0]?.createRevision ?? null;
    });
  }

  /** Returns the largest `parties` of the participants, and warns if they disagree. Those of 0.1 store none. */
  #largestParties(participants: Iterable<KeyValue>): number {
    let largest = this.parties;
    for (const { value } of participants) {
      const parties = Number(value) || this.parties;
      if (parties === this.parties) continue;
      largest = Math.max(largest, parties);
      const code = "QUORATE_BARRIER_PARTIES";
      const problem = `${this.#waitQueue.description} has participants that expect ${this.parties} and ${parties} parties`;
      logOf(this.#source.store.clock).warnOnce(
        `${problem}, so it waits for the larger number. Set the same parties in every client.`,
        code,
        code,
      );
    }
    return largest;
  }

  /**
   * Waits until `round` (default: the current round) ends. Any waiter that sees no participants left deletes the ready
   * key.
   */
  async #waitForRoundEnd(ctx: OperationContext, round?: number): Promise<void> {
    if (this.parties > MAX_WATCHED) {
      round = await this.#waitUntilEmpty(ctx, round);
      if (round === 0) return;
    }
    for await (const { kvs } of this.#watchKeys(ctx)) {
      const ready = kvs.get(this.#readyKey);
      round ??= ready?.createRevision;
      if (ready === undefined || ready.createRevision !== round) return;
      if (kvs.size > 1) {
        ctx.beforeBlocking();
        continue;
      }
      const { key, rangeEnd } = prefixRange(this.#waitQueue.prefix);
      const success = [deleteOp(this.#readyKey)];
      await this.#commitWithRetries(
        { compare: [isAbsent(key, rangeEnd)], success, failure: [getOp(this.#readyKey)] },
        ctx,
      );
    }
    ctx.throwIfDone();
    throw clientClosed();
  }

  /** Watches one participant at a time, until none is left. Returns the round, or 0 if it has ended. */
  #waitUntilEmpty(ctx: OperationContext, round?: number): Promise<number> {
    const { key, rangeEnd } = prefixRange(this.#waitQueue.prefix);
    let reads = 0;
    return this.#waitQueue.repeat(ctx, async () => {
      // If they leave in the order of their keys, or in the opposite one, the last is at one of the ends.
      const sortOrder = reads++ % 2 === 0 ? SortOrder.descend : SortOrder.ascend;
      const wanted = { ready: getOp(this.#readyKey), one: getOp(key, { rangeEnd, sortOrder, limit: 1, maxCount: 1 }) };
      const found = await readNamed(this.#source.store, wanted, ctx);
      const [[ready], [participant]] = [found.ready.kvs, found.one.kvs];
      round ??= ready?.createRevision;
      if (ready === undefined || ready.createRevision !== round) return 0;
      if (participant === undefined) return round;
      await this.#waitQueue.waitForChange([this.#readyKey, participant.key], found.revision, ctx);
      return null;
    });
  }

  #watchKeys(ctx: OperationContext): ReturnType<typeof listAndWatch> {
    return listAndWatch(this.#source.store, prefixRange(this.#prefix), { signal: ctx.signal });
  }

  /** Commits a transaction, retrying after retryable errors and lost responses. The transaction must be idempotent. */
  async #commitWithRetries(request: TxnRequest, ctx: OperationContext): Promise<void> {
    const { store } = this.#source;
    const backoff = new Backoff(store.random);
    for (;;) {
      try {
        await ctx.race(store.txn(request, ctx.callOptions()));
        return;
      } catch (error) {
        ctx.throwIfDone();
        if (!isRetryable(error) && !isResponseLost(error)) throw error;
        await ctx.sleep(backoff.next());
      }
    }
  }
}
