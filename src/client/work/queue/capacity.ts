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

const SHARE = 4;
/** How long a count is trusted: other clients fill the queue meanwhile. */
const FRESH_MS = 1_000;

export class Room {
  readonly #store: Store;
  readonly #prefixes: readonly ByteString[];
  readonly #what: string;
  readonly #maxLength: number;
  #free = 0;
  #countedAt = 0;
  /** Taken, and not known to be written or given up. */
  #underWay = 0;
  #arrived: PromiseWithResolvers<void> | null = null;
  #counting: Promise<boolean> | null = null;

  /** @param what the queue, for people */
  constructor(store: Store, prefixes: readonly ByteString[], what: string, maxLength: number) {
    this.#store = store;
    this.#prefixes = prefixes;
    this.#what = what;
    this.#maxLength = maxLength;
  }

  /**
   * Room for one message, to be given back with `arrived`.
   * @param isPatient waits for room
   * @throws QuorateError `QUEUE_FULL`; what ends the wait
   */
  async take(ctx: OperationContext, isPatient: boolean): Promise<void> {
    if (this.#maxLength === Number.POSITIVE_INFINITY) return;
    if (this.#store.clock.now() - this.#countedAt > FRESH_MS) this.#free = 0;
    const backoff = new Backoff(this.#store.random, 10, 500);
    while (this.#free === 0) {
      const isFull = await this.#isFull(ctx, isPatient);
      // Others who waited for the count may have taken what it found: then there is more to be found.
      if (!isFull) continue;
      if (!isPatient) throw queueFull(this.#what, this.#maxLength);
      ctx.beforeBlocking();
      await ctx.sleep(backoff.next());
    }
    this.#free -= 1;
    this.#underWay += 1;
  }

  /** Like `take`, but returns false instead of counting or waiting. */
  tryTake(): boolean {
    if (this.#maxLength === Number.POSITIVE_INFINITY) return true;
    if (this.#free === 0) return false;
    this.#free -= 1;
    this.#underWay += 1;
    return true;
  }

  /** One that took room is in the queue, or is not going to be. */
  arrived(count = 1): void {
    if (this.#maxLength === Number.POSITIVE_INFINITY) return;
    this.#underWay -= count;
    if (this.#underWay === 0) this.#arrived?.resolve();
  }

  /** Who waits for room also waits for a store that cannot be reached. */
  async #isFull(ctx: OperationContext, isPatient: boolean): Promise<boolean> {
    try {
      return await ctx.race(this.#count());
    } catch (error) {
      if (!isPatient || ctx.isDone || !isRetryable(error)) throw error;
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
    if (this.#underWay > 0) {
      this.#arrived = Promise.withResolvers<void>();
      await this.#arrived.promise;
    }
    const success = this.#prefixes.map((prefix) => {
      const { key, rangeEnd } = prefixRange(prefix);
      return getOp(key, { rangeEnd, countOnly: true });
    });
    const { responses } = await this.#store.txn({ compare: [], success, failure: [] });
    const length = responses.reduce((sum, one) => sum + (one.type === "range" ? one.result.count : 0), 0);
    this.#free = Math.max(0, Math.ceil((this.#maxLength - length) / SHARE));
    this.#countedAt = this.#store.clock.now();
    return this.#free === 0;
  }
}
