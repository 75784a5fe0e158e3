/**
 * Work stealing: how a consumer takes messages from other consumers' partitions without competing for the same ones.
 * After a lost claim, it skips a random number of messages at their head.
 */
import type { Random } from "../../../environment.ts";

/** Bounds the additional keys that a scan reads, and how far it departs from send order. */
const MAX_SKIP = 1_024;
/** How much each lost claim widens the range of the skip. */
const SKIP_PER_LOSS = 16;

export class WorkStealing {
  readonly #random: Random;
  #spread = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  /** Returns how many messages to leave to other consumers. The number decays to 0 while no claim is lost. */
  nextSkip(): number {
    const spread = this.#spread;
    this.#spread = Math.floor(0.75 * spread);
    return spread === 0 ? 0 : this.#random.uint32() % spread;
  }

  recordLost(lost: number): void {
    this.#spread = Math.min(MAX_SKIP, this.#spread + SKIP_PER_LOSS * lost);
  }
}
