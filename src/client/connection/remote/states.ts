import { stoppable } from "../stoppable.ts";
import type { StoreState } from "../store.ts";

/** States that wait for one consumer; older ones go when there are more: what counts is where the store stands. */
const MAX_BUFFERED_STATES = 64;

/** Hands every change of a store's state to everyone who iterates. */
export class States {
  readonly #consumers = new Set<(state: StoreState) => void>();

  publish(state: StoreState): void {
    for (const consumer of this.#consumers) consumer(state);
  }

  /** From the state on that is the present one when it is first asked; ends after `closed`. */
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
