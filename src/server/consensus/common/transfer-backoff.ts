/**
 * Exponential backoff between leadership transfers to a higher-priority member. It carries over from one epoch to the
 * next, so that a preferred member that keeps failing does not repeatedly make the cluster unavailable.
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

  /** Starts the next backoff period. Called when a transfer starts. */
  begin(now: number): void {
    // Reset the backoff if no transfer was needed for a further backoff period after the last one ended.
    if (now >= this.#until + this.#nextMs) this.#nextMs = this.#minMs;
    this.#until = now + this.#nextMs;
    this.#nextMs = Math.min(2 * this.#nextMs, 32 * this.#minMs);
  }
}
