import type { Clock, Scheduled } from "../../environment.ts";

export interface SchedulerEvents {
  /** Called at the end of an event-loop iteration in which `wake` was called. */
  iteration(): void;
  /** Called once per tick interval. */
  tick(): void;
  /** Called when the timer set by `wakeAt` fires. */
  earlyTick(): void;
  /** Called when the test cluster skips idle time, and the ticks in it. */
  skipped?(ms: number): void;
}

/**
 * Schedules a replica's work: an iteration after new input, regular ticks, and early ticks that the engine requests.
 */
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

  /** Starts the regular ticks. The first tick runs immediately. */
  start(): void {
    if (this.#isStopped) return;
    this.#ticker = this.#clock.after(this.#tickMs, () => this.start());
    this.#ticker.deferrable?.({ onDeferred: (ms) => this.#events.skipped?.(ms) });
    this.#events.tick();
  }

  /** Cancels the timers and any scheduled iteration. */
  stop(): void {
    this.#isStopped = true;
    this.#ticker?.cancel();
    this.#earlyTimer?.cancel();
  }

  /** Schedules an iteration. Repeated calls before it runs are coalesced. */
  wake(): void {
    if (this.#isIterationScheduled || this.#isStopped) return;
    this.#isIterationScheduled = true;
    this.#clock.soon(() => {
      this.#isIterationScheduled = false;
      if (!this.#isStopped) this.#events.iteration();
    });
  }

  /**
   * Schedules an extra tick at `time`, as requested by the engine. If an extra tick is already scheduled for that time
   * or earlier, it is kept instead, and the engine repeats its request when that tick runs.
   */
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
