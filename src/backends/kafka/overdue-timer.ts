import type { Clock, Scheduled } from "../../environment.ts";

/**
 * Runs callbacks after a fixed delay, with one timer for all of them. Nearly all are cancelled within a millisecond,
 * and a timer for each would slow down a client that sends one record at a time. Does not keep the process alive.
 */
export class OverdueTimer {
  readonly #clock: Clock;
  readonly #delayMs: number;
  /** In the order of `dueAt`. */
  readonly #waiting = new Set<{ readonly dueAt: number; readonly run: () => void }>();
  #isArmed = false;

  constructor(clock: Clock, delayMs: number) {
    this.#clock = clock;
    this.#delayMs = delayMs;
  }

  start(run: () => void): Scheduled {
    const entry = { dueAt: this.#clock.now() + this.#delayMs, run };
    this.#waiting.add(entry);
    this.#arm();
    return { cancel: () => void this.#waiting.delete(entry) };
  }

  #arm(): void {
    if (this.#isArmed) return;
    const [first] = this.#waiting;
    if (first === undefined) return;
    this.#isArmed = true;
    this.#clock.after(Math.max(0, Math.ceil(first.dueAt - this.#clock.now())), () => this.#runDue());
  }

  #runDue(): void {
    const now = this.#clock.now();
    try {
      for (const entry of this.#waiting) {
        if (entry.dueAt > now) break;
        this.#waiting.delete(entry);
        entry.run();
      }
    } finally {
      this.#isArmed = false;
      this.#arm();
    }
  }
}
