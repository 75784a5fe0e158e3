/**
 * Keeps a contended lock useful under overload. In a FIFO queue that grows, each waiter reaches the front just before its
 * deadline, too late for the requests that remain, so nobody acquires the lock.
 *
 * Once a client's waiter has timed out, its waiters that are within a few round trips of their deadlines leave the queue,
 * provided that a later one has more time. They fail at their own deadlines. The others keep their order.
 */
import type { Clock } from "../../environment.ts";
import { OperationContext } from "../context/operation-context.ts";
import { unavailable } from "./errors.ts";

/** A handover may take this many times as long as a claim's first response. */
const RESPONSES_PER_HANDOVER = 6;

interface Waiter {
  readonly ctx: OperationContext;
  readonly budgetMs: number;
  readonly activity: { readonly awaitsResponse: boolean };
}

interface Queue {
  readonly waiters: Map<OperationContext, Waiter>;
  newest: Waiter | null;
  calls: number;
  /** The lower latency of the last two round trips, so that one pause does not raise it. */
  responseMs: number;
  lastResponse: { readonly at: number; readonly ms: number };
  hasMissed: boolean;
}

export class LateWaiters {
  readonly #clock: Clock;
  readonly #queues = new Map<string, Queue>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Runs `acquire` in a context that also ends if the waiter is shed. `callerCtx` must have a deadline. */
  async run<T>(
    key: string,
    callerCtx: OperationContext,
    activity: Waiter["activity"],
    acquire: (ctx: OperationContext) => Promise<T>,
  ): Promise<T> {
    const queue = this.#queues.get(key) ?? {
      waiters: new Map<OperationContext, Waiter>(),
      newest: null,
      calls: 0,
      responseMs: 0,
      lastResponse: { at: -Infinity, ms: 0 },
      hasMissed: false,
    };
    this.#queues.set(key, queue);
    // The first call is never shed, which saves an uncontended one the second context.
    const waiter = queue.calls++ === 0 ? null : this.#join(queue, callerCtx, activity);
    try {
      return await acquire(waiter?.ctx ?? callerCtx);
    } catch (error) {
      if (waiter?.ctx.isDone !== true) throw error;
    } finally {
      if (waiter !== null) queue.waiters.delete(waiter.ctx);
      waiter?.ctx.release();
      if (--queue.calls === 0) this.#queues.delete(key);
      else if (callerCtx.remainingMs === 0) {
        queue.hasMissed = true;
        this.shed(key);
      }
    }
    return await callerCtx.race(Promise.withResolvers<never>().promise);
  }

  /** Records how long a claim waited for the server's first response. */
  responded(key: string, ms: number): void {
    const queue = this.#queues.get(key);
    const at = this.#clock.now();
    if (queue === undefined || at - ms < queue.lastResponse.at) return;
    queue.responseMs = Math.min(ms, queue.lastResponse.ms);
    queue.lastResponse = { at, ms };
  }

  /** Call this just before the resource's queue advances. */
  shed(key: string): void {
    const queue = this.#queues.get(key);
    if (queue?.hasMissed !== true) return;
    const { waiters, newest, responseMs } = queue;
    const hasTime = ({ ctx, budgetMs }: Waiter): boolean =>
      ctx.remainingMs >= Math.min(RESPONSES_PER_HANDOVER * responseMs, budgetMs / 2);
    if (newest === null || !waiters.has(newest.ctx) || !hasTime(newest)) return;
    for (const waiter of waiters.values()) {
      // Cancelling a request in flight saves nothing, and closes an HTTP connection.
      if (waiter.activity.awaitsResponse) continue;
      if (hasTime(waiter)) return;
      waiters.delete(waiter.ctx);
      waiter.ctx.cancel(unavailable(`${key} cannot be acquired before the deadline`));
    }
  }

  /** Records that the waiter with this context has acquired the resource. */
  granted(key: string, ctx: OperationContext): void {
    this.#queues.get(key)?.waiters.delete(ctx);
    this.shed(key);
  }

  #join(queue: Queue, callerCtx: OperationContext, activity: Waiter["activity"]): Waiter {
    const budgetMs = callerCtx.remainingMs;
    const ctx = new OperationContext(this.#clock, { timeoutMs: budgetMs, label: callerCtx.what }, callerCtx);
    queue.newest = { ctx, budgetMs, activity };
    queue.waiters.set(ctx, queue.newest);
    return queue.newest;
  }
}
