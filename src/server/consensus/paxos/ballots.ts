/**
 * The round (ballot) in which an acceptor accepted each slot, run-length encoded.
 *
 *     slot     21 ........ 30 | 31    | 32 ........ (end of the log)
 *     run      from 21, 7     | 31, 0 | 32, 7
 *
 * Round 0 marks a hole, in which nothing has been accepted. A round has only one leader, so its number identifies the
 * ballot. The last run is open-ended. While one leader's values arrive in order, the runs therefore do not change, and
 * only the values have to be persisted.
 */

export interface Run {
  readonly from: number;
  readonly round: number;
}

export class Ballots {
  /** Ascending by `from`. Adjacent runs have different rounds. */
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
    for (let at = this.#runs.length - 1; at >= 0; at--) {
      const run = this.#runs[at] as Run;
      if (run.from <= slot) return run.round;
    }
    return 0;
  }

  /** Returns the last slot of the run that contains `slot`. `last` is the last index of the log. */
  lastSlotOfRun(slot: number, last: number): number {
    for (let at = this.#runs.length - 1; at >= 0; at--) {
      const run = this.#runs[at] as Run;
      if (run.from <= slot) break;
      last = run.from - 1;
    }
    return last;
  }

  /** Returns the first slot of the next run of `round` that starts after slot `after`, or 0 if there is none. */
  nextRunStart(round: number, after: number): number {
    for (const run of this.#runs) if (run.from > after && run.round === round) return run.from;
    return 0;
  }

  /** Whether any slot from `first` to `last` is a hole. */
  hasHole(first: number, last: number): boolean {
    return this.#runs.some(({ from, round }, at) => {
      return round === 0 && from <= last && (this.#runs[at + 1]?.from ?? Number.POSITIVE_INFINITY) > first;
    });
  }

  /** Records that values of `round` are appended starting at `slot`. Returns true if this starts a new run. */
  extend(slot: number, round: number): boolean {
    if (this.#runs.length > 0 && this.lastRound === round) return false;
    this.#runs.push({ from: slot, round });
    return true;
  }

  /** Discards the runs that cover only decided slots, whose rounds are irrelevant. The last run is always kept. */
  trim(decided: number): void {
    while (this.#runs.length > 1 && (this.#runs[1] as Run).from <= decided + 1) this.#runs.shift();
  }

  /** Replaces the rounds of all slots from `from` on with `rounds`. Returns true if the runs changed. */
  replace(from: number, rounds: readonly number[]): boolean {
    const retained = this.#runs.filter((run) => run.from < from);
    rounds.forEach((round, at) => {
      if (retained.length === 0 || (retained.at(-1) as Run).round !== round) retained.push({ from: from + at, round });
    });
    const same =
      retained.length === this.#runs.length &&
      retained.every((run, at) => run.from === this.#runs[at]?.from && run.round === this.#runs[at]?.round);
    this.#runs = retained;
    return !same;
  }

  /** Discards all runs. Used when the log is reset. */
  reset(): void {
    this.#runs = [];
  }
}
