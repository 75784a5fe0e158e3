/**
 * Enforces a queue's `maxLength` by tracking how many messages this client may send before it must count the queue
 * again.
 *
 *     count ──▶ allowance: a quarter of the free capacity ──reserve──▶ used up ──(sends finish)──▶ count …
 *
 * The allowance is only a quarter so that clients that count at the same time do not each fill the whole queue. A count
 * waits for this client's sends in flight, so a single client never exceeds the limit, however many sends it starts at
 * once.
 *
 * Transactions reuse a count in the same way, but only far from the limit, and only one that a transaction asked for:
 * a send's count knows neither the messages that are staged, nor those that are committed and still in an inbox.
 */

import { Backoff } from "../../../client/connection/backoff.ts";
import type { Store } from "../../../client/connection/store.ts";
import { hasCode, isRetryable, type OperationContext } from "../../../client/context/operation-context.ts";
import { monitorWait } from "../../../client/context/stuck-waits.ts";
import { getOp, prefixRange } from "../../../client/kv/requests.ts";
import type { StagingInbox } from "../../../client/kv/staging.ts";
import { PreliminaryRequest } from "../../../client/session/preliminary-request.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { queueFull } from "../../checks/errors.ts";
import { unservedCause } from "../../handlers/wait-causes.ts";
import type { Layout } from "../../storage/layout.ts";

const ALLOWANCE_DIVISOR = 4;
/** How long a count stays valid, in ms. Other clients may fill the queue in the meantime. */
const COUNT_TTL_MS = 1_000;
/** With less free capacity than this, a transaction counts for every call. */
const TRANSACTION_MARGIN = 1_000;

interface TransactionCount {
  readonly at: number;
  /** The free capacity, if the transaction that counted commits. */
  readonly free: number;
  /** How many of the admitted messages `free` accounts for. */
  readonly admitted: number;
}

export class Capacity {
  readonly #store: Store;
  readonly #layout: Layout;
  readonly #prefixes: readonly ByteString[];
  readonly #description: string;
  readonly #maxLength: number;
  #allowance = 0;
  /** The free capacity at the last count. */
  #free = 0;
  #countedAt = 0;
  /** Number of messages that were ever reserved or checked, whether or not they were written. */
  #admitted = 0;
  #transactionCount: TransactionCount;
  /** Number of reservations whose sends have not yet succeeded or failed. */
  #inFlight = 0;
  #drained: PromiseWithResolvers<void> | null = null;
  /** Resolves to true if the queue is full. */
  readonly #counting: PreliminaryRequest<boolean>;

  /** @param description names the queue in error messages */
  constructor(store: Store, layout: Layout, prefixes: readonly ByteString[], description: string, maxLength: number) {
    this.#store = store;
    this.#layout = layout;
    this.#prefixes = prefixes;
    this.#description = description;
    this.#maxLength = maxLength;
    this.#transactionCount = { at: Number.NEGATIVE_INFINITY, free: maxLength, admitted: 0 };
    this.#counting = new PreliminaryRequest(store, () => this.#count());
  }

  get isLimited(): boolean {
    return this.#maxLength !== Number.POSITIVE_INFINITY;
  }

  /**
   * Reserves capacity for one message. The caller must call `finishSend` when the send has succeeded or failed.
   * @param shouldWait whether to wait for capacity instead of throwing `QUEUE_FULL`
   * @throws QuorateError `QUEUE_FULL`, or the error that ended `ctx`
   */
  async reserve(ctx: OperationContext, shouldWait: boolean): Promise<void> {
    if (this.#maxLength === Number.POSITIVE_INFINITY) return;
    if (this.#store.clock.now() - this.#countedAt > COUNT_TTL_MS) this.#allowance = 0;
    const backoff = new Backoff(this.#store.random, 10, 500);
    using _monitor = shouldWait && this.#allowance === 0 ? this.#monitor() : null;
    while (this.#allowance === 0) {
      const isFull = await this.#isFull(ctx, shouldWait);
      // Other senders that waited for the same count may have used up the allowance. In that case the loop counts
      // again.
      if (!isFull) continue;
      if (!shouldWait) throw queueFull(this.#description, this.#maxLength);
      ctx.beforeBlocking();
      await ctx.sleep(backoff.next());
    }
    this.#allowance -= 1;
    this.#admitted += 1;
    this.#inFlight += 1;
  }

  /** Like `reserve`, here and in `part`. It holds neither while the other is full, since counts wait for reservations. */
  async reserveWith(part: Capacity, ctx: OperationContext, shouldWait: boolean): Promise<void> {
    for (;;) {
      await part.reserve(ctx, shouldWait);
      try {
        return await this.reserve(ctx, false);
      } catch (error) {
        part.finishSend();
        if (!shouldWait || ctx.isDone || !(hasCode(error, "QUEUE_FULL") || isRetryable(error))) throw error;
      }
      await this.#countUntilFree(0, ctx, true);
    }
  }

  /**
   * Reserves capacity from the current allowance, without checking its age. Returns false if the allowance is used up,
   * instead of counting the queue or waiting.
   */
  tryReserve(): boolean {
    if (this.#maxLength === Number.POSITIVE_INFINITY) return true;
    if (this.#allowance === 0) return false;
    this.#allowance -= 1;
    this.#admitted += 1;
    this.#inFlight += 1;
    return true;
  }

  /**
   * Checks that the queue has capacity for a transaction's next message after its `staged` earlier ones. It reserves
   * nothing, because every count would then wait for the transaction to end.
   * @param added how many of these `staged + 1` messages no earlier check has covered
   * @throws QuorateError `QUEUE_FULL`, or the error that ended `ctx`
   */
  async check(
    staged: number,
    ctx: OperationContext,
    shouldWait: boolean,
    added: number = staged + 1,
    inbox?: StagingInbox,
  ): Promise<void> {
    if (this.#maxLength === Number.POSITIVE_INFINITY) return;
    if (added > this.#transactionAllowance(staged + 1 - added)) {
      const admitted = this.#admitted + added;
      // A count misses what is left in the inbox. The call waits for that only if this client may have filled the queue.
      const expected = this.#transactionCount.free - (admitted - this.#transactionCount.admitted);
      if (expected < 0) await inbox?.drain(this.#maxLength, ctx);
      const atMost = inbox?.isBehind && expected >= 0 ? expected : this.#maxLength;
      await this.#countUntilFree(staged, ctx, shouldWait);
      this.#transactionCount = { at: this.#countedAt, free: Math.min(atMost, this.#free - (staged + 1)), admitted };
    }
    this.#admitted += added;
    // Sends must not use the capacity that the transaction needs.
    this.#allowance = Math.max(0, Math.min(this.#allowance - added, this.#transactionAllowance(staged + 1)));
  }

  /** How many messages a transaction may add to its `staged` ones without a new count. It can be negative. */
  #transactionAllowance(staged: number): number {
    const { at, free, admitted } = this.#transactionCount;
    if (this.#store.clock.now() - at > COUNT_TTL_MS) return 0;
    const untilMargin = Math.min(free, this.#free - staged) - TRANSACTION_MARGIN;
    return Math.min(Math.floor(free / ALLOWANCE_DIVISOR), untilMargin) - (this.#admitted - admitted);
  }

  /** Counts until the free capacity exceeds `staged`. */
  async #countUntilFree(staged: number, ctx: OperationContext, shouldWait: boolean): Promise<void> {
    const backoff = new Backoff(this.#store.random, 10, 500);
    using _monitor = shouldWait ? this.#monitor() : null;
    while ((await this.#isFull(ctx, shouldWait)) || staged >= this.#free) {
      if (!shouldWait || staged >= this.#maxLength) throw queueFull(this.#description, this.#maxLength);
      ctx.beforeBlocking();
      await ctx.sleep(backoff.next());
    }
  }

  /** Records that `count` sends with a reservation have succeeded or failed. */
  finishSend(count = 1): void {
    if (this.#maxLength === Number.POSITIVE_INFINITY) return;
    this.#inFlight -= count;
    if (this.#inFlight === 0) this.#drained?.resolve();
  }

  /**
   * Returns true if the queue is full. With `shouldWait`, a retryable error counts as a full queue, so that the sender
   * also waits for an unreachable store.
   */
  async #isFull(ctx: OperationContext, shouldWait: boolean): Promise<boolean> {
    try {
      return await this.#counting.join(ctx);
    } catch (error) {
      if (!shouldWait || ctx.isDone || !isRetryable(error)) throw error;
      return true;
    }
  }

  async #count(): Promise<boolean> {
    if (this.#inFlight > 0) {
      this.#drained = Promise.withResolvers<void>();
      await this.#drained.promise;
    }
    const success = this.#prefixes.map((prefix) => {
      const { key, rangeEnd } = prefixRange(prefix);
      return getOp(key, { rangeEnd, countOnly: true, maxCount: this.#maxLength });
    });
    const { responses } = await this.#store.txn({ compare: [], success, failure: [] });
    const length = responses.reduce(
      (sum, response) => sum + (response.type === "range" ? response.result.count : 0),
      0,
    );
    this.#free = this.#maxLength - length;
    this.#allowance = Math.max(0, Math.ceil(this.#free / ALLOWANCE_DIVISOR));
    this.#countedAt = this.#store.clock.now();
    return this.#allowance === 0;
  }

  #monitor(): Disposable {
    const queue = { store: this.#store, layout: this.#layout };
    const subject = this.#description.replace(/^task /, "task type ");
    const problem = `a call waits for the backlog to fall below maxLength (${this.#maxLength})`;
    return monitorWait(this.#store, subject, (ctx) => unservedCause(queue, subject, problem, ctx));
  }
}
