/**
 * Work stealing: how a consumer takes messages from other consumers' partitions without competing for the same ones.
 * It picks a few partitions at random, and after a lost claim it skips a random number of messages at their head.
 */
import type { Random } from "../../../environment.ts";

/** Bounds the additional keys that a scan reads, and how far it departs from send order. */
const MAX_SKIP = 1_024;
/** How much each lost claim widens the range of the skip. */
const SKIP_PER_LOSS = 16;
const MIN_BATCH = 32;

/** A partition with unclaimed messages or message groups. */
export interface Backlog {
  readonly partition: number;
  readonly unclaimed: number;
  /** The priority of the partition's first message. */
  readonly priority: number;
}

export class WorkStealing {
  readonly #random: Random;
  #spread = 0;
  #batchLimit = MIN_BATCH;

  constructor(random: Random) {
    this.#random = random;
  }

  /**
   * Chooses the partitions to steal from. Those whose first message has the lowest priority among `backlogs` are picked
   * at random until they cover `want` claims. All more urgent partitions are always included.
   */
  choose(backlogs: readonly Backlog[], want: number): readonly number[] {
    const lowest = Math.max(...backlogs.map(({ priority }) => priority));
    const chosen = backlogs.filter(({ priority }) => priority < lowest);
    const rest = backlogs.filter(({ priority }) => priority === lowest);
    while (want > 0 && rest.length > 0) {
      const [next] = rest.splice(this.#random.uint32() % rest.length, 1) as [Backlog];
      chosen.push(next);
      want -= next.unclaimed;
    }
    return chosen.map(({ partition }) => partition);
  }

  /** Returns how many messages to leave to other consumers. The number decays to 0 while no claim is lost. */
  nextSkip(): number {
    const spread = this.#spread;
    this.#spread = Math.floor(0.75 * spread);
    return spread === 0 ? 0 : this.#random.uint32() % spread;
  }

  /** How many messages to claim at once. It grows with successful claims and is reset by a lost one. */
  get batchLimit(): number {
    return this.#batchLimit;
  }

  record(claimed: number, lost: number): void {
    this.#batchLimit = lost > 0 ? MIN_BATCH : Math.max(this.#batchLimit, 2 * claimed);
    this.#spread = Math.min(MAX_SKIP, this.#spread + SKIP_PER_LOSS * lost);
  }
}
