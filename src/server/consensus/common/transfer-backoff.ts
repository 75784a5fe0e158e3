/**
 * How long a member waits, as leader, before it hands leadership to a preferred one again: longer after each attempt, also over
 * leaderships, so that a preferred member that fails again and again does not take the group down with it each time.
 */
export class TransferBackoff {
  readonly #minMs: number;
  #nextMs: number;
  #until = Number.NEGATIVE_INFINITY;

  constructor(electionTimeoutMs: number) {
    this.#minMs = 10 * electionTimeoutMs;
    this.#nextMs = this.#minMs;
  }

  hasElapsed(now: number): boolean {
    return now >= this.#until;
  }

  /** Leadership is being handed over. */
  begin(now: number): void {
    // It was not needed again for long: the last attempt went well.
    if (now >= this.#until + this.#nextMs) this.#nextMs = this.#minMs;
    this.#until = now + this.#nextMs;
    this.#nextMs = Math.min(2 * this.#nextMs, 32 * this.#minMs);
  }
}
