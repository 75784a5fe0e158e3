import type { Clock, Scheduled } from "../../environment.ts";

export interface SchedulerEvents {
  /** Something happened: the end of this turn of the event loop is there. */
  iteration(): void;
  /** Another tick's time has passed. */
  tick(): void;
  /** The time is there that `wakeAt` was given. */
  earlyTick(): void;
}

/** When a replica takes its turns: where something happened, at each tick, and when its engine wants to be told the time. */
export class Scheduler {
  readonly #clock: Clock;
  readonly #tickMs: number;
  readonly #events: SchedulerEvents;
  #isIterationScheduled = false;
  #isStopped = false;
  #ticker: Scheduled | null = null;
  #earlyTimer: Scheduled | null = null;
  #earlyAt = 0;

  constructor(clock: Clock, tickMs: number, events: SchedulerEvents) {
    this.#clock = clock;
    this.#tickMs = tickMs;
    this.#events = events;
  }

  /** The first tick comes at once. */
  start(): void {
    if (this.#isStopped) return;
    this.#ticker = this.#clock.after(this.#tickMs, () => this.start());
    this.#events.tick();
  }

  /** No event comes any more. */
  stop(): void {
    this.#isStopped = true;
    this.#ticker?.cancel();
    this.#earlyTimer?.cancel();
  }

  /** One turn follows, however often this was called before it. */
  wake(): void {
    if (this.#isIterationScheduled || this.#isStopped) return;
    this.#isIterationScheduled = true;
    this.#clock.soon(() => {
      this.#isIterationScheduled = false;
      if (!this.#isStopped) this.#events.iteration();
    });
  }

  /** The engine wants to be told the time sooner than the next regular tick; an earlier timer stays, and the turn that it causes asks again. */
  wakeAt(time: number, now: number): void {
    if (this.#earlyTimer !== null && this.#earlyAt <= time) return;
    this.#earlyTimer?.cancel();
    this.#earlyAt = time;
    this.#earlyTimer = this.#clock.after(Math.max(0, time - now), () => {
      this.#earlyTimer = null;
      this.#events.earlyTick();
    });
  }
}
