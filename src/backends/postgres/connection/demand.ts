/** Tells a sustained load from the few calls that coincide in any client, as when it starts. */
import type { Clock } from "../../../environment.ts";

/** The demand is high after contention for this long, among this many calls. */
const HIGH_MS = 200;
const HIGH_CALLS = 32;
/** Time without contention counts this much against time with it, so contention for a fifth of the time persists. */
const DECAY = 0.25;
/** The demand is gone `MAX_MS / DECAY` after any burst. */
const MAX_MS = 500;

export class Demand {
  readonly #clock: Clock;
  #isContended = false;
  #contendedMs = 0;
  #calls = 0;
  #updatedAt = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Call it whenever a call arrives or leaves. */
  record(isContended: boolean, isArrival: boolean): void {
    if (!isContended && !this.#isContended) return;
    this.#update();
    this.#isContended = isContended;
    if (isArrival) this.#calls++;
  }

  get isHigh(): boolean {
    this.#update();
    return this.#contendedMs >= HIGH_MS && this.#calls >= HIGH_CALLS;
  }

  get isGone(): boolean {
    this.#update();
    return !this.#isContended && this.#contendedMs === 0;
  }

  #update(): void {
    const now = this.#clock.now();
    const change = (now - this.#updatedAt) * (this.#isContended ? 1 : -DECAY);
    this.#updatedAt = now;
    this.#contendedMs = Math.max(0, Math.min(MAX_MS, this.#contendedMs + change));
    if (!this.#isContended && this.#contendedMs === 0) this.#calls = 0;
  }
}
