/** Records the proposals of all leaders by zxid, like the specification's `proposalMsgsLog`. */
import type { Entry, Position } from "../../engine.ts";
import { fingerprint } from "../../invariant-checks/fingerprint.ts";

/** The proposals of one epoch. */
interface EpochProposals {
  /** The log index of the epoch's first proposal. */
  readonly firstIndex: number;
  /** The fingerprint of each proposal, in order. */
  readonly fingerprints: number[];
}

export class Proposals {
  readonly #byEpoch = new Map<number, EpochProposals>();

  /**
   * Records the next proposal of an epoch, or accepts a repeated one. Returns false if a different transaction has the
   * same zxid or an earlier proposal is missing.
   */
  add(entry: Entry): boolean {
    const { epoch, index } = entry;
    const proposals = this.#byEpoch.get(epoch);
    if (proposals === undefined) {
      this.#byEpoch.set(epoch, { firstIndex: index, fingerprints: [fingerprint(entry)] });
      return true;
    }
    const counter = index - proposals.firstIndex;
    if (counter < proposals.fingerprints.length) return proposals.fingerprints[counter] === fingerprint(entry);
    if (counter > proposals.fingerprints.length) return false;
    proposals.fingerprints.push(fingerprint(entry));
    return true;
  }

  /** Returns true if a transaction with this zxid and these contents was proposed. */
  has(entry: Entry): boolean {
    const proposals = this.#byEpoch.get(entry.epoch);
    return proposals !== undefined && proposals.fingerprints[entry.index - proposals.firstIndex] === fingerprint(entry);
  }

  /** Returns the number of earlier proposals in the same epoch, or null if this zxid was not proposed. */
  counterOf({ epoch, index }: Position): number | null {
    const proposals = this.#byEpoch.get(epoch);
    const counter = index - (proposals?.firstIndex ?? 0);
    return proposals === undefined || counter < 0 || counter >= proposals.fingerprints.length ? null : counter;
  }
}
