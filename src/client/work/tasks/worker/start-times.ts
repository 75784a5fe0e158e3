/** Stores the start time of the attempts that run long enough for anyone to ask. Short attempts cost no write. */
import type { Clock } from "../../../../environment.ts";

/** An attempt's start time is stored after one to two intervals. */
const INTERVAL_MS = 100;

interface Started {
  storeStartTime(): void;
}

export class StartTimes {
  readonly #clock: Clock;
  #recent = new Set<Started>();
  #earlier = new Set<Started>();
  #isScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(task: Started): void {
    this.#recent.add(task);
    this.#schedule();
  }

  /** Call this when the handler has ended. */
  delete(task: Started): void {
    if (!this.#recent.delete(task)) this.#earlier.delete(task);
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.after(INTERVAL_MS, () => {
      for (const task of this.#earlier) task.storeStartTime();
      [this.#earlier, this.#recent, this.#isScheduled] = [this.#recent, new Set(), false];
      if (this.#earlier.size > 0) this.#schedule();
    });
  }
}
