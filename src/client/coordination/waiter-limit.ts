/**
 * Keeps a wait queue moving when calls with deadlines arrive faster than the resource can be handed over. Each waiter
 * then reaches the head just before its deadline, and removing it takes so long that the next one times out too.
 *
 * Once that happens, a client limits its waiters in the queue. Its other calls wait in order before they join, and those
 * with little time left never join. Calls with a longer timeout than any that has expired, or with none, join at once.
 */
import type { QuorateError } from "../../errors.ts";
import type { Store } from "../connection/store.ts";
import { hasCode, type OperationContext } from "../context/operation-context.ts";
import type { WaitQueue } from "./wait-queue.ts";

/** The limit starts after this many timeouts without an acquisition. Those behind one holder count once. */
const TIMEOUTS_IN_A_ROW = 8;
const MIN_WAITERS = 2;
/** Timeouts within this factor count as equal. */
const TIMEOUT_MARGIN = 1.1;
/** The limit rises while waiters need less than this part of their timeout. */
const SHORT_WAIT_FRACTION = 1 / 4;

const limits = new WeakMap<Store, Map<string, WaiterLimit>>();

/** Runs `acquire`, which joins `queue` and waits in it. */
export function withWaiterLimit<T>(queue: WaitQueue, ctx: OperationContext, acquire: () => Promise<T>): Promise<T> {
  if (ctx.budgetMs === Infinity || ctx.isNonBlocking) return acquire();
  const byPrefix = limits.get(queue.store) ?? new Map<string, WaiterLimit>();
  limits.set(queue.store, byPrefix);
  const limit = byPrefix.get(queue.prefix) ?? new WaiterLimit(() => byPrefix.delete(queue.prefix));
  byPrefix.set(queue.prefix, limit);
  return limit.run(queue, ctx, acquire);
}

class WaiterLimit {
  readonly #onIdle: () => void;
  readonly #joined = new Set<OperationContext>();
  readonly #waiting = new Map<OperationContext, () => void>();
  #limit = Infinity;
  #timeouts = 0;
  #longestExpiredMs = 0;
  #lastHolder: bigint | undefined;

  constructor(onIdle: () => void) {
    this.#onIdle = onIdle;
  }

  async run<T>(queue: WaitQueue, ctx: OperationContext, acquire: () => Promise<T>): Promise<T> {
    const wait = { since: queue.store.clock.now(), isNonBlocking: false };
    const timeoutMs = ctx.spentMs + ctx.budgetMs;
    if (this.#joined.size < this.#limit || timeoutMs > TIMEOUT_MARGIN * this.#longestExpiredMs) this.#joined.add(ctx);
    else {
      await ctx
        .raceKeepingAlive(new Promise<void>((admit) => this.#waiting.set(ctx, admit)))
        .catch(async (error: unknown) => {
          this.#leave(ctx);
          throw await queue.nameHolder(error, wait);
        });
    }
    const { budgetMs, spentMs } = ctx;
    try {
      const result = await acquire();
      this.#timeouts = 0;
      this.#adjust(budgetMs - ctx.budgetMs < SHORT_WAIT_FRACTION * (spentMs + budgetMs) ? 1 : -1);
      return result;
    } catch (error) {
      if (hasCode(error, "TIMEOUT")) this.#timedOut((error as QuorateError).holder?.fence, timeoutMs);
      throw error;
    } finally {
      this.#leave(ctx);
    }
  }

  #timedOut(holder: bigint | undefined, timeoutMs: number): void {
    this.#longestExpiredMs = Math.max(this.#longestExpiredMs, timeoutMs);
    if (holder !== undefined && holder === this.#lastHolder) return;
    this.#lastHolder = holder;
    if (++this.#timeouts >= TIMEOUTS_IN_A_ROW) this.#limit = MIN_WAITERS;
    else this.#adjust(-1);
  }

  #adjust(step: number): void {
    this.#limit = Math.max(MIN_WAITERS, this.#limit + step);
  }

  #leave(ctx: OperationContext): void {
    this.#waiting.delete(ctx);
    if (!this.#joined.delete(ctx)) return;
    while (this.#joined.size < this.#limit && this.#waiting.size > 0) this.#admitNext();
    if (this.#joined.size === 0) this.#onIdle();
  }

  /** Admits the oldest call with half of its time left, or else the oldest. Earlier calls time out, which keeps the order. */
  #admitNext(): void {
    const next = [...this.#waiting.keys()].find(({ budgetMs, spentMs }) => budgetMs >= spentMs);
    for (const [ctx, admit] of this.#waiting) {
      this.#waiting.delete(ctx);
      if (next !== undefined && ctx !== next) continue;
      this.#joined.add(ctx);
      admit();
      return;
    }
  }
}
