/**
 * Lets a client's transactions that update the same key retry one at a time. An attempt runs a user's callback, which
 * may wait for a transaction that is queued behind it. So when an attempt is overdue, all waiting ones proceed.
 */
import type { Scheduled } from "../../environment.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { Store } from "../connection/store.ts";
import type { OperationContext } from "../context/operation-context.ts";
import { type Turn, Turns } from "./turns.ts";

/** An attempt is overdue after this time, plus twice that of the transaction's fastest attempt. */
const GRACE_MS = 200;

const turns = new Turns();

/** The turns of one transaction. Create it just before the first attempt, which takes none. */
export class TransactionTurns implements Disposable {
  readonly #store: Store;
  readonly #held: Turn<never>[] = [];
  #overdue: Scheduled | undefined;
  #startedAt: number;
  #fastestMs = Number.POSITIVE_INFINITY;

  constructor(store: Store) {
    this.#store = store;
    this.#startedAt = store.clock.now();
  }

  /** Ends a failed attempt, sleeps for `backoffMs`, and waits for a turn at each of the keys that it updated. */
  async beforeRetry(keys: readonly ByteString[], backoffMs: number, ctx: OperationContext): Promise<void> {
    const { clock } = this.#store;
    this.#fastestMs = Math.min(this.#fastestMs, clock.now() - this.#startedAt);
    this[Symbol.dispose]();
    await ctx.sleep(backoffMs);
    // Taking the turns in key order prevents a deadlock.
    for (const key of new Set(keys.toSorted())) this.#held.push(await turns.take(this.#store, key, ctx));
    this.#startedAt = clock.now();
    if (keys.length === 0) return;
    const releaseAll = (): void => {
      for (const turn of this.#held) turn.releaseAll();
    };
    this.#overdue = clock.after(GRACE_MS + 2 * this.#fastestMs, releaseAll, true);
  }

  [Symbol.dispose](): void {
    this.#overdue?.cancel();
    for (const turn of this.#held.splice(0)) turn[Symbol.dispose]();
  }
}

/** For a `CONFLICT` error, the keys that the failed attempt both read and wrote. */
export const updatedKeysOf: WeakMap<object, readonly ByteString[]> = new WeakMap();
