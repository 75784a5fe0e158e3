/**
 * Lets one client's calls take turns at a key. Of n concurrent compare-and-swap attempts only one can succeed, so
 * without turns they need up to n²/2 requests. Turns only save requests: the comparison still provides the safety.
 */
import type { Store } from "../connection/store.ts";
import type { OperationContext } from "../context/operation-context.ts";

/** Disposing of a turn starts the next one. */
export interface Turn<Note> extends Disposable {
  /** Shared by consecutive turns, and dropped when no call is waiting. */
  readonly shared: { note?: Note };
  /** Lets all waiting calls proceed at once. */
  releaseAll(): void;
}

interface Queue<Note> {
  readonly shared: { note?: Note };
  readonly waiters: Set<() => void>;
}

/** FIFO queues by owner (a client's store or session source) and key. A key uses memory only while it is taken. */
export class Turns<Note = never> {
  readonly #queues = new WeakMap<object, Map<string, Queue<Note>>>();

  isTaken(owner: object, key: string): boolean {
    return this.#queues.get(owner)?.has(key) === true;
  }

  /** @throws QuorateError the error that ended `ctx` while the call was waiting */
  async take(owner: object, key: string, ctx: OperationContext): Promise<Turn<Note>> {
    const queues = this.#queues.get(owner) ?? new Map<string, Queue<Note>>();
    this.#queues.set(owner, queues);
    const taken = queues.get(key);
    const queue: Queue<Note> = taken ?? { shared: {}, waiters: new Set() };
    const { shared, waiters } = queue;
    const startNext = (): void => {
      const [start] = waiters;
      if (start !== undefined) {
        waiters.delete(start);
        start();
      } else if (queues.get(key) === queue) queues.delete(key);
    };
    if (taken === undefined) queues.set(key, queue);
    else {
      const { promise, resolve } = Promise.withResolvers<void>();
      waiters.add(resolve);
      try {
        await ctx.race(promise);
      } catch (error) {
        const hasStarted = !waiters.delete(resolve);
        if (hasStarted) startNext();
        throw error;
      }
    }
    const releaseAll = (): void => {
      while (queues.get(key) === queue) startNext();
    };
    return { shared, releaseAll, [Symbol.dispose]: startNext };
  }
}

const retries = new Turns();

/**
 * Waits until the client's earlier retries at `key` are over. Call it only after a conflict, so that other calls
 * never wait for each other. The attempt must not run a user's callback.
 */
export function retryTurn(store: Store, key: string, ctx: OperationContext): Promise<Disposable> {
  return retries.take(store, key, ctx);
}
