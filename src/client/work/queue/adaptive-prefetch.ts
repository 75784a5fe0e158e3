/**
 * How many messages a worker holds: quick handlers are given as much ahead as they do in a while, so that they need not
 * wait for the store. What slow ones would hold, others can have.
 */
import type { Clock } from "../../../environment.ts";

/** Quick handlers have so much work before them; ms. */
const AHEAD_MS = 20;
/** A handler that takes as long is not quick; ms. */
const SLOW_MS = 250;
/** One handler more or less counts for one in so many. */
const WEIGHT = 8;
/** Messages held for quick handlers, at most. */
const MAX_PREFETCH = 512;

const COHORT_MS = 50;

/** Handlers that start within `COHORT_MS` share one timer. */
interface Cohort {
  readonly startedAt: number;
  running: number;
}

export interface AdaptivePrefetchOptions {
  /** Handlers at once. */
  readonly concurrency: number;
  /** Held however slow they are. */
  readonly minPrefetch: number;
}

export class AdaptivePrefetch {
  readonly #clock: Clock;
  readonly #options: AdaptivePrefetchOptions;
  readonly #setPrefetch: (prefetch: number) => void;
  /** About how long a handler takes. Not known to be quick at first. */
  #handlerMs = 2 * AHEAD_MS;
  #cohort: Cohort | null = null;

  /** @param aim is told how many to hold */
  constructor(clock: Clock, options: AdaptivePrefetchOptions, setPrefetch: (prefetch: number) => void) {
    this.#clock = clock;
    this.#options = options;
    this.#setPrefetch = setPrefetch;
  }

  /** A handler begins; the result is to be called when it has ended. */
  startHandler(): () => void {
    const startedAt = this.#clock.now();
    if (this.#cohort === null || startedAt - this.#cohort.startedAt >= COHORT_MS)
      this.#cohort = this.#startCohort(startedAt);
    const cohort = this.#cohort;
    cohort.running += 1;
    return () => {
      cohort.running -= 1;
      this.#recordDuration(this.#clock.now() - startedAt);
    };
  }

  /** A slow handler must not hold prefetched messages that other workers could process. */
  #startCohort(startedAt: number): Cohort {
    const cohort = { startedAt, running: 0 };
    this.#clock.after(SLOW_MS, () => {
      if (cohort.running > 0) this.#recordDuration(SLOW_MS * WEIGHT);
    });
    return cohort;
  }

  #recordDuration(ms: number): void {
    this.#handlerMs += (ms - this.#handlerMs) / WEIGHT;
    const { concurrency, minPrefetch } = this.#options;
    const ahead = Math.floor(AHEAD_MS / Math.max(this.#handlerMs, 0.1));
    this.#setPrefetch(Math.max(minPrefetch, Math.min(MAX_PREFETCH, concurrency * (1 + ahead))));
  }
}
