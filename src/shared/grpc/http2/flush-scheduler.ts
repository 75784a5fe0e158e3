import type { Clock } from "../../../environment.ts";

/** A connection whose queued output can be flushed. */
export interface Flushable {
  flush(): void;
}

/**
 * Batches flushes, so that all output that one event produces for a connection is sent in one write.
 *
 * The flush runs right after the event, not at the end of the event-loop iteration. Most responses are already produced
 * at the end of an iteration, when a batch is applied, so they would wait for the next iteration's poll and IO
 * callbacks. For a single client, that wait was about one fifteenth of the latency of a put.
 */
export class FlushScheduler {
  readonly #clock: Clock;
  #waiting: Flushable[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Schedules a flush after the current event. A target that is added twice is flushed twice. */
  add(target: Flushable): void {
    if (this.#waiting.push(target) === 1) this.#clock.afterEvent(this.#flushAll);
  }

  /** Schedules a flush at the end of the event-loop iteration, so that other connections' events are handled first. */
  postpone(target: Flushable): void {
    this.#clock.soon(() => target.flush());
  }

  readonly #flushAll = (): void => {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const target of waiting) target.flush();
  };
}
