import type { OperationContext } from "../context/operation-context.ts";

/** In-process FIFO mutexes by key. A key uses memory only while it is taken. */
export class LocalQueue {
  readonly #waiters = new Map<string, Set<() => void>>();

  tryEnter(key: string): boolean {
    if (this.#waiters.has(key)) return false;
    this.#waiters.set(key, new Set());
    return true;
  }

  /** Waits for the mutex of `key`. The caller must call `leave` if and only if this resolves. */
  async enter(key: string, ctx: OperationContext): Promise<void> {
    if (this.tryEnter(key)) return;
    const waiters = this.#waiters.get(key);
    const { promise, resolve } = Promise.withResolvers<void>();
    waiters?.add(resolve);
    try {
      await ctx.race(promise);
    } catch (error) {
      const wasAdmitted = waiters?.delete(resolve) === false;
      if (wasAdmitted) this.leave(key);
      throw error;
    }
  }

  leave(key: string): void {
    const waiters = this.#waiters.get(key);
    const admit = waiters?.values().next().value;
    if (admit === undefined) {
      this.#waiters.delete(key);
      return;
    }
    waiters?.delete(admit);
    admit();
  }
}
