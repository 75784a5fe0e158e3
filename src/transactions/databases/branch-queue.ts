/**
 * Holds back the branches that their pool has no connection for. A driver's own queue is FIFO and keeps requests that
 * have timed out, so under overload it would lend connections only to transactions that have no time left.
 */

import { type PoolCall, PoolQueue } from "../../client/connection/overload/pool-queue.ts";
import type { OperationContext } from "../../client/context/operation-context.ts";
import type { Clock } from "../../environment.ts";

/** What a driver's pool reveals. A wrapper reveals nothing. */
export interface PoolState {
  readonly size: number;
  /** Whether a request would have to wait for another borrower. */
  readonly isFull: boolean;
  /** How soon the pool's own settings may reject a request that waits. */
  readonly maxWaitMs: number;
}

interface Borrowed {
  readonly returned: Promise<void>;
}

type Waiter = PoolCall & PromiseWithResolvers<void>;

export class BranchQueue {
  readonly #clock: Clock;
  readonly #waiting = new PoolQueue<Waiter>();
  /** The branches that have asked for a connection. With a wrapper, they count only until they have it. */
  #admitted = 0;
  #limit = Number.POSITIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Reports whether a wrapper had a connection for work that finishes transactions. If not, branches ask it one at a
   * time until their backlog is gone, so that such work is next in the wrapper's queue.
   */
  onWrapperResponse(wasInTime: boolean): void {
    if (!wasInTime) this.#limit = 1;
    else if (this.#admitted === 0) this.#limit = Number.POSITIVE_INFINITY;
  }

  async borrow<Session extends Borrowed>(
    pool: PoolState | null,
    ctx: OperationContext,
    open: () => Promise<Session>,
  ): Promise<Session> {
    const expiresAt = this.#clock.now() + ctx.remainingMs;
    if (pool !== null) this.#limit = pool.size;
    const isFree = this.#waiting.size === 0 && (this.#admitted < this.#limit || pool?.isFull === false);
    if (pool !== null && pool.maxWaitMs < ctx.remainingMs) return await open();
    if (isFree) this.#admitted++;
    else await this.#wait(ctx, expiresAt);
    const since = this.#clock.now();
    const session = await open().catch((error: unknown) => {
      this.#leave();
      throw error;
    });
    if (pool === null) this.#leave();
    else {
      void session.returned.then(() => {
        // A branch that timed out does not show how long branches need.
        if (this.#clock.now() < expiresAt) this.#waiting.recordLatency(this.#clock.now() - since);
        this.#leave();
      });
    }
    return session;
  }

  async #wait(ctx: OperationContext, expiresAt: number): Promise<void> {
    const times = { queuedAt: this.#clock.now(), budgetMs: ctx.remainingMs, spentMs: 0, expiresAt };
    // Like reads, concurrent transactions have no order to keep.
    const waiter: Waiter = { ...Promise.withResolvers<void>(), ...times, kind: "read" };
    this.#waiting.add(waiter);
    try {
      await ctx.race(waiter.promise);
    } catch (error) {
      this.#waiting.delete(waiter);
      // It may have been admitted in the same instant.
      void waiter.promise.then(() => this.#leave());
      throw error;
    }
  }

  #leave(): void {
    if (this.#waiting.size === 0 || this.#admitted > this.#limit) this.#admitted--;
    else this.#waiting.take(this.#clock.now()).resolve();
  }
}
