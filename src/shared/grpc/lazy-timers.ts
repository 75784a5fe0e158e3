/**
 * Timers for call deadlines. Almost all are cancelled within milliseconds, so a timer gets its own clock timer only if
 * it is still pending when a shared timer fires. A delay of at most `ARM_AFTER_MS` uses a clock timer from the start.
 */
import type { Clock, Scheduled } from "../../environment.ts";
import { type Linked, LinkedQueue } from "./http2/linked-queue.ts";

/** The maximum delay before a pending lazy timer is given its own clock timer. */
const ARM_AFTER_MS = 100;

class LazyTimer implements Scheduled, Linked<LazyTimer> {
  queue: LinkedQueue<LazyTimer> | null = null;
  previous: LazyTimer | null = null;
  next: LazyTimer | null = null;
  armed: Scheduled | null = null;
  readonly dueAt: number;
  readonly run: () => void;

  constructor(dueAt: number, run: () => void) {
    this.dueAt = dueAt;
    this.run = run;
  }

  cancel(): void {
    this.queue?.remove(this);
    this.armed?.cancel();
  }
}

export class LazyTimers {
  readonly #clock: Clock;
  readonly #unarmed = new LinkedQueue<LazyTimer>();
  #shared: Scheduled | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  after(delayMs: number, run: () => void): Scheduled {
    if (delayMs <= ARM_AFTER_MS) return this.#clock.after(delayMs, run);
    const timer = new LazyTimer(this.#clock.now() + delayMs, run);
    this.#unarmed.push(timer);
    this.#shared ??= this.#clock.after(ARM_AFTER_MS, () => this.#arm());
    return timer;
  }

  /** Cancels the shared clock timer if no lazy timer is still waiting to be given its own clock timer. */
  release(): void {
    if (!this.#unarmed.isEmpty) return;
    this.#shared?.cancel();
    this.#shared = null;
  }

  #arm(): void {
    this.#shared = null;
    const now = this.#clock.now();
    for (let timer = this.#unarmed.shift(); timer !== null; timer = this.#unarmed.shift()) {
      timer.armed = this.#clock.after(Math.max(0, timer.dueAt - now), timer.run);
    }
  }
}
