import { stoppable } from "../stoppable.ts";
import type { StoreState } from "../store.ts";

/**
 * The number of states buffered for one consumer. The oldest is dropped on overflow, because the latest state matters
 * most.
 */
const MAX_BUFFERED_STATES = 64;

/** Broadcasts a store's state changes to all iterators. */
export class States {
  readonly #consumers = new Set<(state: StoreState) => void>();

  publish(state: StoreState): void {
    for (const consumer of this.#consumers) consumer(state);
  }

  /** Yields the state at the time of the first `next()` call, and then every change. Ends after `closed`. */
  subscribe(getState: () => StoreState): AsyncGenerator<StoreState, void, undefined> {
    return stoppable(undefined, (signal) => this.#iterate(getState, signal));
  }

  async *#iterate(getState: () => StoreState, signal: AbortSignal): AsyncGenerator<StoreState, void, undefined> {
    let buffered: StoreState[] = [getState()];
    let wake = (): void => undefined;
    const enqueue = (state: StoreState): void => {
      buffered.push(state);
      if (buffered.length > MAX_BUFFERED_STATES) buffered.shift();
      wake();
    };
    signal.addEventListener("abort", () => wake());
    this.#consumers.add(enqueue);
    try {
      while (!signal.aborted) {
        const batch = buffered;
        buffered = [];
        for (const state of batch) {
          yield state;
          if (state.is === "closed") return;
        }
        if (buffered.length === 0) {
          await new Promise<void>((resolve) => {
            wake = resolve;
          });
        }
      }
    } finally {
      this.#consumers.delete(enqueue);
    }
  }
}
