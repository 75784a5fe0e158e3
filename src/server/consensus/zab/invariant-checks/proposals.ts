/** Records the proposals of all leaders by zxid, like the specification's `proposalMsgsLog`. */
import type { Entry, Position } from "../../engine.ts";
import { fingerprint } from "../../invariant-checks/fingerprint.ts";

/** The proposals of one epoch. */
interface EpochProposals {
  /** The first index of the epoch. */
  readonly first: number;
  /** The fingerprint of each proposal, in order. */
  readonly fingerprints: number[];
}

export class Proposals {
  readonly #runs = new Map<number, EpochProposals>();

  /**
   * Records the next proposal of an epoch, or accepts a repeated one. Returns false if a different transaction has the
   * same zxid or an earlier proposal is missing.
   */
  add(entry: Entry): boolean {
    const { epoch, index } = entry;
    const run = this.#runs.get(epoch);
    if (run === undefined) {
      this.#runs.set(epoch, { first: index, fingerprints: [fingerprint(entry)] });
      return true;
    }
    const counter = index - run.first;
    if (counter < run.fingerprints.length) return run.fingerprints[counter] === fingerprint(entry);
    if (counter > run.fingerprints.length) return false;
    run.fingerprints.push(fingerprint(entry));
    return true;
  }

  /** Returns true if a transaction with this zxid and these contents was proposed. */
  has(entry: Entry): boolean {
    const run = this.#runs.get(entry.epoch);
    return run !== undefined && run.fingerprints[entry.index - run.first] === fingerprint(entry);
  }

  /** Returns the number of earlier proposals in the same epoch, or null if this zxid was not proposed. */
  counter({ epoch, index }: Position): number | null {
    const run = this.#runs.get(epoch);
    const counter = index - (run?.first ?? 0);
    return run === undefined || counter < 0 || counter >= run.fingerprints.length ? null : counter;
  }
}
