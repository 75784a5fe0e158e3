/** Estimates the time from sending an entry to a peer until both members have it on disk. Times one entry at a time. */
export class RoundTrip {
  /** Moving average of the samples, or Infinity before the first sample. */
  averageMs: number = Number.POSITIVE_INFINITY;
  /** Index of the entry that is being timed, or 0 if there is none. */
  #index = 0;
  #sentAt = 0;

  recordSend(index: number, now: number): void {
    if (this.#index !== 0) return;
    this.#index = index;
    this.#sentAt = now;
  }

  /**
   * Takes a sample once `index` reaches the timed entry. Samples are capped at twice `limitMs` to limit the effect of
   * one long pause.
   */
  recordDurable(index: number, now: number, limitMs: number): void {
    if (this.#index === 0 || index < this.#index) return;
    this.#index = 0;
    const cap = 2 * limitMs;
    this.averageMs = 0.75 * Math.min(this.averageMs, cap) + 0.25 * Math.min(now - this.#sentAt, cap);
  }

  /** Whether both the average and the age of the entry in flight are below the limit. */
  isBelow(limitMs: number, now: number): boolean {
    return this.averageMs < limitMs && (this.#index === 0 || now - this.#sentAt < limitMs);
  }
}
