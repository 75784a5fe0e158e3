/**
 * A consumer's view of whether its queue is paused. The view may be stale in either direction. That is safe, because
 * every claim compares the pause key, and a paused consumer polls the key in case the watch missed its deletion.
 */

import type { Store } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { rangeRequest } from "../../../client/kv/requests.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";

export class PauseState {
  /** Whether this consumer alone is paused. */
  isLocal = false;
  /** Whether this consumer waits out the backoff of an outage. */
  isBackingOff = false;
  readonly #store: Store;
  readonly #key: ByteString;
  #isPaused = false;
  #onResume: (() => void) | null = null;

  constructor(store: Store, key: ByteString) {
    this.#store = store;
    this.#key = key;
  }

  get isPaused(): boolean {
    return this.#isPaused || this.isLocal || this.isBackingOff;
  }

  get isQueuePaused(): boolean {
    return this.#isPaused;
  }

  /** Records what a read or watch of the pause key showed. */
  observe(isPaused: boolean): void {
    this.#isPaused = isPaused;
    if (!isPaused) this.#onResume?.();
  }

  /** Makes `untilResumed` check again. */
  wake(): void {
    this.#onResume?.();
  }

  /** Waits for the queue to be resumed, whatever `isLocal` is. */
  async untilResumed(pollMs: number, ctx: OperationContext, isInterrupted: () => boolean): Promise<void> {
    while (this.#isPaused) {
      const { count } = await ctx.race(this.#store.range(rangeRequest(this.#key), ctx.callOptions()));
      if (count === 0 || !this.#isPaused) return this.observe(false);
      if (isInterrupted()) return;
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#onResume = resolve;
      const timer = this.#store.clock.after(pollMs, resolve);
      timer.deferrable?.({ unchangedMs: 0 });
      await ctx.race(promise).finally(() => timer.cancel());
    }
  }
}
