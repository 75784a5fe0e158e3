/** A fake clock that advances only when a test advances it. */
import type { Clock, Scheduled } from "../../../environment.ts";

interface Timer {
  readonly at: number;
  readonly run: () => void;
}

export class ManualClock implements Clock {
  #now = 1_000;
  #soon: (() => void)[] = [];
  readonly #timers = new Set<Timer>();

  now(): number {
    return this.#now;
  }

  wallClock(): number {
    return this.#now;
  }

  after(delayMs: number, run: () => void): Scheduled {
    const timer: Timer = { at: this.#now + delayMs, run };
    this.#timers.add(timer);
    return { cancel: () => this.#timers.delete(timer) };
  }

  soon(run: () => void): void {
    this.#soon.push(run);
  }

  afterEvent(run: () => void): void {
    this.soon(run);
  }

  /** Number of timers that have neither fired nor been cancelled. */
  get pending(): number {
    return this.#timers.size;
  }

  /** Runs the callbacks scheduled with `soon`, including those that they schedule, until none remain. */
  runImmediates(): void {
    while (this.#soon.length > 0) {
      const soon = this.#soon;
      this.#soon = [];
      for (const run of soon) run();
    }
  }

  /**
   * Simulates an event-loop stall of `ms`: runs the overdue timers, then `read` (the IO that arrived meanwhile), then
   * the `soon` callbacks.
   */
  stall(ms: number, read: () => void): void {
    this.#now += ms;
    for (const timer of [...this.#timers].filter(({ at }) => at <= this.#now).sort((a, b) => a.at - b.at)) {
      if (this.#timers.delete(timer)) timer.run();
    }
    read();
    this.runImmediates();
  }

  /** Advances the clock by `ms`, and runs each due timer at its scheduled time. */
  advance(ms: number): void {
    const end = this.#now + ms;
    this.runImmediates();
    for (;;) {
      const due = [...this.#timers].filter(({ at }) => at <= end).sort((a, b) => a.at - b.at)[0];
      if (due === undefined) break;
      this.#timers.delete(due);
      this.#now = Math.max(this.#now, due.at);
      due.run();
      this.runImmediates();
    }
    this.#now = end;
  }
}
