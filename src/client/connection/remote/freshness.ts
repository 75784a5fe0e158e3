/**
 * Tracks how fresh a response is, using only the revisions in response headers.
 *
 * - The highest revision that was returned to a caller is the minimum for a read with `session` consistency.
 * - If a linearizable read or a write is sent at time t and returns revision r, then every write acknowledged to any
 *   client before t has a revision of at most r. A state at revision r or later is therefore no older than t.
 *   Bounded-staleness reads are checked against these (t, r) samples.
 */

/**
 * The maximum number of samples. When it is exceeded, every second sample is dropped. Staleness bounds still hold, but
 * slightly fewer responses can be shown to meet them.
 */
const MAX_SAMPLES = 128;

interface Sample {
  readonly sentAt: number;
  readonly revision: number;
}

export class Freshness {
  #seen = 0;
  /** Sorted by `sentAt`, oldest first. */
  #samples: Sample[] = [];

  /** The highest revision that was read or written through this store, or 0 if there is none. */
  get seen(): number {
    return this.#seen;
  }

  /** Records that a caller received data at `revision`. */
  observe(revision: number): void {
    if (revision > this.#seen) this.#seen = revision;
  }

  /** Discards all samples and restarts from `revision`, after the cluster was restored or replaced. */
  reset(revision: number): void {
    this.#seen = revision;
    this.#samples = [];
  }

  /**
   * Like `observe`, for a response that reflects every write acknowledged before `sentAt` (ms on the store's clock).
   */
  observeLinearizable(sentAt: number, revision: number): void {
    if (revision === 0) return;
    this.observe(revision);
    const samples = this.#samples;
    let position = samples.length;
    while (position > 0 && (samples[position - 1] as Sample).sentAt > sentAt) position--;
    const previous = samples[position - 1];
    // A later sample with the same revision supersedes the earlier one.
    if (previous?.revision === revision && position === samples.length) samples[position - 1] = { sentAt, revision };
    else samples.splice(position, 0, { sentAt, revision });
    if (samples.length > MAX_SAMPLES)
      this.#samples = samples.filter((_, index) => index % 2 === (samples.length - 1) % 2);
  }

  /**
   * Returns the lowest revision that is known to include every write acknowledged before `time`, or null if none is
   * known.
   */
  revisionAt(time: number): number | null {
    let lowest: number | null = null;
    for (let index = this.#samples.length - 1; index >= 0; index--) {
      const { sentAt, revision } = this.#samples[index] as Sample;
      if (sentAt < time) break;
      if (lowest === null || revision < lowest) lowest = revision;
    }
    return lowest;
  }
}
