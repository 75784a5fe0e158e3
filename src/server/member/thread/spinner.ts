/**
 * Implements adaptive spinning. Waking a sleeping thread costs about as much as a small request. While the application
 * sends each request right after the previous response, the member's event loop therefore polls for the next request
 * instead of sleeping.
 */
import type { Clock } from "../../../environment.ts";

export const SPIN_MS = 0.3;
/**
 * Spinning starts after this many consecutive requests have each arrived within `SPIN_MS` of the previous response. It
 * stops at the first request that arrives later.
 */
export const MIN_STREAK = 4;

export class Spinner {
  readonly #clock: Pick<Clock, "now" | "soon">;
  /**
   * The time by which the next request must arrive to extend the streak. Null if no response was sent since the last
   * request.
   */
  #deadline: number | null = null;
  #streak = 0;
  #isScheduled = false;

  constructor(clock: Pick<Clock, "now" | "soon">) {
    this.#clock = clock;
  }

  responded(): void {
    if (this.#deadline !== null) return;
    this.#deadline = this.#clock.now() + SPIN_MS;
    if (this.#streak >= MIN_STREAK && !this.#isScheduled) this.#spin();
  }

  received(): void {
    if (this.#deadline === null) return;
    this.#streak = this.#clock.now() < this.#deadline ? this.#streak + 1 : 0;
    this.#deadline = null;
  }

  /**
   * Keeps the event loop polling. The loop does not sleep while a callback is scheduled, but still handles timers and
   * IO.
   */
  readonly #spin = (): void => {
    this.#isScheduled = this.#deadline !== null && this.#clock.now() < this.#deadline;
    if (this.#isScheduled) this.#clock.soon(this.#spin);
  };
}
