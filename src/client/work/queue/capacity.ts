/**
 * Room in a bounded queue: how many messages may be sent before they are counted again.
 *
 *     count ──▶ free: a quarter of what is left ──take, take, …──▶ none ──(all taken have arrived)──▶ count …
 *
 * Only a quarter, so that several programs that count at the same time do not fill it several times; and only after what
 * was taken has arrived, so that a program never exceeds the bound alone, however many sends it begins at once.
 */

import type { ByteString } from "../../../shared/wire/kv.ts";
import { Backoff } from "../../connection/backoff.ts";
import type { Store } from "../../connection/store.ts";
import { isRetryable, type OperationContext } from "../../context/operation-context.ts";
import { getOp, prefixRange } from "../../kv/requests.ts";
import { queueFull } from "../errors.ts";

const ALLOWANCE_DIVISOR = 4;
/** How long a count is trusted: other clients fill the queue meanwhile. */
const COUNT_TTL_MS = 1_000;

export class Capacity {
  readonly #store: Store;
  readonly #prefixes: readonly ByteString[];
  readonly #description: string;
  readonly #maxLength: number;
  #allowance = 0;
  #countedAt = 0;
  /** Taken, and not known to be written or given up. */
  #inFlight = 0;
  #drained: PromiseWithResolvers<void> | null = null;
  #counting: Promise<boolean> | null = null;

  /** @param what the queue, for people */
  constructor(store: Store, prefixes: readonly ByteString[], description: string, maxLength: number) {
    this.#store = store;
    this.#prefixes = prefixes;
    this.#description = description;
    this.#maxLength = maxLength;
  }

  /**
   * Room for one message, to be given back with `arrived`.
   * @param isPatient waits for room
   * @throws QuorateError `QUEUE_FULL`; what ends the wait
   */
  async reserve(ctx: OperationContext, shouldWait: boolean): Promise<void> {
    if (this.#maxLength === Number.POSITIVE_INFINITY) return;
    if (this.#store.clock.now() - this.#countedAt > COUNT_TTL_MS) this.#allowance = 0;
    const backoff = new Backoff(this.#store.random, 10, 500);
    while (this.#allowance === 0) {
      const isFull = await this.#isFull(ctx, shouldWait);
      // Others who waited for the count may have taken what it found: then there is more to be found.
      if (!isFull) continue;
      if (!shouldWait) throw queueFull(this.#description, this.#maxLength);
      ctx.beforeBlocking();
      await ctx.sleep(backoff.next());
    }
    this.#allowance -= 1;
    this.#inFlight += 1;
  }

  /** Like `take`, but returns false instead of counting or waiting. */
  tryReserve(): boolean {
    if (this.#maxLength === Number.POSITIVE_INFINITY) return true;
    if (this.#allowance === 0) return false;
    this.#allowance -= 1;
    this.#inFlight += 1;
    return true;
  }

  /** One that took room is in the queue, or is not going to be. */
  finishSend(count = 1): void {
    if (this.#maxLength === Number.POSITIVE_INFINITY) return;
    this.#inFlight -= count;
    if (this.#inFlight === 0) this.#drained?.resolve();
  }

  /** Who waits for room also waits for a store that cannot be reached. */
  async #isFull(ctx: OperationContext, shouldWait: boolean): Promise<boolean> {
    try {
      return await ctx.race(this.#count());
    } catch (error) {
      if (!shouldWait || ctx.isDone || !isRetryable(error)) throw error;
      return true;
    }
  }

  /** One count for all who wait for it. Resolves with whether there is no room. */
  #count(): Promise<boolean> {
    this.#counting ??= this.#countNow().finally(() => {
      this.#counting = null;
    });
    return this.#counting;
  }

  async #countNow(): Promise<boolean> {
    if (this.#inFlight > 0) {
      this.#drained = Promise.withResolvers<void>();
      await this.#drained.promise;
    }
    const success = this.#prefixes.map((prefix) => {
      const { key, rangeEnd } = prefixRange(prefix);
      return getOp(key, { rangeEnd, countOnly: true });
    });
    const { responses } = await this.#store.txn({ compare: [], success, failure: [] });
    const length = responses.reduce(
      (sum, response) => sum + (response.type === "range" ? response.result.count : 0),
      0,
    );
    this.#allowance = Math.max(0, Math.ceil((this.#maxLength - length) / ALLOWANCE_DIVISOR));
    this.#countedAt = this.#store.clock.now();
    return this.#allowance === 0;
  }
}
