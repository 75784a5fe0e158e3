/**
 * Adapts a worker's prefetch count to the speed of its handlers. Fast handlers get about `AHEAD_MS` of work in advance,
 * so that they do not wait for the store. Slow handlers get little, which leaves the messages for other workers.
 */
import type { Clock } from "../../../environment.ts";

/** How much work to prefetch for each handler, in ms of handler time. */
const AHEAD_MS = 20;
/** A handler that is still running after about this many ms is recorded as slow without waiting for it to finish. */
const SLOW_MS = 250;
/** Smoothing factor of the moving average: each handler's duration has a weight of 1 / `WEIGHT`. */
const WEIGHT = 8;
/** Upper limit of the adaptive prefetch count. */
const MAX_PREFETCH = 512;
/** No other worker keeps the store busy, so one full transaction is being claimed, one handled and one settled. */
const MAX_PREFETCH_ALONE = 768;

const COHORT_MS = 50;

/** Handlers that start within `COHORT_MS` share one timer. */
interface Cohort {
  readonly startedAt: number;
  running: number;
}

export interface AdaptivePrefetchOptions {
  /** Number of concurrent handlers. */
  readonly concurrency: number;
  /** Minimum prefetch count, however slow the handlers are. */
  readonly minPrefetch: number;
}

export class AdaptivePrefetch {
  readonly #clock: Clock;
  readonly #isAlone: (() => boolean) | undefined;
  #options: AdaptivePrefetchOptions;
  readonly #setPrefetch: (prefetch: number) => void;
  /** Moving average of the handlers' duration. The initial value is too high to cause extra prefetching. */
  #handlerMs = 2 * AHEAD_MS;
  #cohort: Cohort | null = null;

  /** @param setPrefetch called with the new prefetch count after each measurement */
  constructor(
    clock: Clock,
    options: AdaptivePrefetchOptions,
    setPrefetch: (prefetch: number) => void,
    isAlone?: () => boolean,
  ) {
    this.#isAlone = isAlone;
    this.#clock = clock;
    this.#options = options;
    this.#setPrefetch = setPrefetch;
  }

  configure(options: AdaptivePrefetchOptions): void {
    this.#options = options;
  }

  /** Records the start of a handler. Call the returned function when the handler finishes. */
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

  /**
   * Starts a cohort, whose timer detects slow handlers so that they do not hold prefetched messages that other workers
   * could process.
   */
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
    const max = this.#isAlone?.() === true ? MAX_PREFETCH_ALONE : MAX_PREFETCH;
    this.#setPrefetch(Math.max(minPrefetch, Math.min(max, concurrency * (1 + ahead))));
  }
}
