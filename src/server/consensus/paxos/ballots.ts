/**
 * The round (ballot) in which an acceptor accepted each slot, run-length encoded.
 *
 *     slot     21 ........ 30 | 31    | 32 ........ (end of the log)
 *     run      21, round 7    | 31, 0 | 32, 7
 *
 * Round 0 marks a hole, in which nothing has been accepted. A round has only one leader, so its number identifies the
 * ballot. The last run is open-ended. While one leader's values arrive in order, the runs therefore do not change, and
 * only the values have to be persisted.
 */

/** The slots from `startSlot` up to the start of the next run, all accepted in `round`. */
export interface Run {
  readonly startSlot: number;
  readonly round: number;
}

export class Ballots {
  /** Ascending by `startSlot`. Adjacent runs have different rounds. */
  #runs: Run[];

  constructor(runs: readonly Run[] = []) {
    this.#runs = [...runs];
  }

  get runs(): readonly Run[] {
    return this.#runs;
  }

  /** The round of the last, open-ended run. 0 if there are no runs or the last one is a hole. */
  get lastRound(): number {
    return this.#runs.at(-1)?.round ?? 0;
  }

  /** Returns the round in which a slot was accepted, or 0 if it was not. The slot must be in the log. */
  at(slot: number): number {
    for (let i = this.#runs.length - 1; i >= 0; i--) {
      const run = this.#runs[i] as Run;
      if (run.startSlot <= slot) return run.round;
    }
    return 0;
  }

  /** Returns the last slot of the run that contains `slot`. `lastSlot` is the last index of the log. */
  lastSlotOfRun(slot: number, lastSlot: number): number {
    for (let i = this.#runs.length - 1; i >= 0; i--) {
      const run = this.#runs[i] as Run;
      if (run.startSlot <= slot) break;
      lastSlot = run.startSlot - 1;
    }
    return lastSlot;
  }

  /** Returns the first slot of the next run of `round` that starts after slot `afterSlot`, or 0 if there is none. */
  nextRunStart(round: number, afterSlot: number): number {
    for (const run of this.#runs) if (run.startSlot > afterSlot && run.round === round) return run.startSlot;
    return 0;
  }

  /** Whether any slot from `firstSlot` to `lastSlot` is a hole. */
  hasHole(firstSlot: number, lastSlot: number): boolean {
    return this.#runs.some(({ startSlot, round }, i) => {
      return (
        round === 0 && startSlot <= lastSlot && (this.#runs[i + 1]?.startSlot ?? Number.POSITIVE_INFINITY) > firstSlot
      );
    });
  }

  /** Records that values of `round` are appended starting at `slot`. Returns true if this starts a new run. */
  extend(slot: number, round: number): boolean {
    if (this.#runs.length > 0 && this.lastRound === round) return false;
    this.#runs.push({ startSlot: slot, round });
    return true;
  }

  /** Discards the runs that cover only decided slots, whose rounds are irrelevant. The last run is always kept. */
  trim(decided: number): void {
    while (this.#runs.length > 1 && (this.#runs[1] as Run).startSlot <= decided + 1) this.#runs.shift();
  }

  /** Replaces the rounds of all slots from `startSlot` on with `rounds`. Returns true if the runs changed. */
  replace(startSlot: number, rounds: readonly number[]): boolean {
    const retained = this.#runs.filter((run) => run.startSlot < startSlot);
    rounds.forEach((round, i) => {
      if (retained.length === 0 || (retained.at(-1) as Run).round !== round)
        retained.push({ startSlot: startSlot + i, round });
    });
    const same =
      retained.length === this.#runs.length &&
      retained.every((run, i) => run.startSlot === this.#runs[i]?.startSlot && run.round === this.#runs[i]?.round);
    this.#runs = retained;
    return !same;
  }

  /** Discards all runs. Used when the log is reset. */
  reset(): void {
    this.#runs = [];
  }
}
