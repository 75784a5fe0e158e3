/**
 * What this store knows about how new an answer is, from nothing but the revisions in the headers of answers.
 *
 * - Every answer that was given to a caller was read: the highest of their revisions is what `session` asks for.
 * - An answer that only a member with a leader can give, sent at a time t with revision r: everything that was
 *   acknowledged to anybody before t has a revision of at most r (a linearizable read, or a write, comes after all of
 *   these). So a state at revision r or later is no staler than t. These pairs are what a bound on staleness is held
 *   against.
 */

/** Pairs kept; when there are more, every second one goes: a bound is then met a little less often. */
const MAX_SAMPLES = 128;

interface Sample {
  readonly sentAt: number;
  readonly revision: number;
}

export class Freshness {
  #seen = 0;
  /** Ascending by `sentAt`. */
  #samples: Sample[] = [];

  /** The highest revision that was read or written through this store; 0: nothing was. */
  get seen(): number {
    return this.#seen;
  }

  /** A caller is given something as of this revision. */
  observe(revision: number): void {
    if (revision > this.#seen) this.#seen = revision;
  }

  /** The store knows less than it did: what was known of it is of other data. */
  reset(revision: number): void {
    this.#seen = revision;
    this.#samples = [];
  }

  /** `note` for an answer that holds everything acknowledged before `sentAt`, ms on the store's clock. */
  observeLinearizable(sentAt: number, revision: number): void {
    if (revision === 0) return;
    this.observe(revision);
    const samples = this.#samples;
    let position = samples.length;
    while (position > 0 && (samples[position - 1] as Sample).sentAt > sentAt) position--;
    const previous = samples[position - 1];
    // The same revision, asked for later, says more.
    if (previous?.revision === revision && position === samples.length) samples[position - 1] = { sentAt, revision };
    else samples.splice(position, 0, { sentAt, revision });
    if (samples.length > MAX_SAMPLES)
      this.#samples = samples.filter((_, index) => index % 2 === (samples.length - 1) % 2);
  }

  /** The revision from which on a state holds everything acknowledged before `time`; null: not known. */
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
