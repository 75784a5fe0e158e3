import type { Clock } from "../../../environment.ts";

/** What wants to be flushed when the events that are ready now were handled. */
export interface Flushable {
  flush(): void;
}

/**
 * Gathers who has something to write, so that all answers that one event brings about leave in one piece each.
 *
 * They leave right behind that event, not at the end of the event loop's turn: most answers are made
 * there already (a batch was applied), where the end is that of the next turn, behind a poll and whatever it brings. Of a
 * lone client's puts that was one part in fifteen.
 */
export class FlushScheduler {
  readonly #clock: Clock;
  #waiting: Flushable[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whoever is added twice is flushed twice. */
  add(target: Flushable): void {
    if (this.#waiting.push(target) === 1) this.#clock.afterEvent(this.#flushAll);
  }

  /** For who has just been flushed and has more: others' events come first. */
  postpone(target: Flushable): void {
    this.#clock.soon(() => target.flush());
  }

  readonly #flushAll = (): void => {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const target of waiting) target.flush();
  };
}
