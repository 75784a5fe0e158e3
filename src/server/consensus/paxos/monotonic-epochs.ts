/**
 * Ensures that epochs never decrease along the decided slots (invariant I1 in docs/internals/paxos.md). The replica
 * relies on this: once it applies an entry of a later epoch, no entry of an earlier epoch can follow.
 *
 * Every leader proposes a sequence whose epochs do not decrease and which, by Paxos safety, contains everything chosen
 * in earlier rounds. Acceptors and new leaders see fragments of several such sequences. If slot s precedes slot t and
 * epoch(s) > epoch(t), the value accepted in the lower round was not chosen and never will be: the sequence of the
 * higher round contains the other value, and could not contain both without decreasing. Two values accepted in the same
 * round cannot decrease, because they belong to the same sequence.
 */
import type { Entry } from "../engine.ts";

/** The value that an acceptor holds in a slot, and the round in which it was accepted. */
export interface Accepted {
  readonly entry: Entry;
  readonly round: number;
}

/**
 * Replaces values that cannot have been chosen with holes. The remaining epochs are at least `minEpoch` and do not
 * decrease.
 * @param slots consecutive slots; null is a hole.
 * @param minEpoch the epoch of the last decided entry before `slots`.
 * @returns null if the epoch decreases between two values of the same round, which no leader proposes.
 */
export function dropDecreasingEpochs(
  slots: readonly (Accepted | null)[],
  minEpoch: number,
): (Accepted | null)[] | null {
  const result: (Accepted | null)[] = [];
  /** Positions in `result` that hold a value, in ascending order. Their epochs do not decrease. */
  const retained: number[] = [];
  for (const slot of slots) {
    result.push(null);
    if (slot === null || slot.entry.epoch < minEpoch) continue;
    let keep = true;
    while (keep && retained.length > 0) {
      const position = retained.at(-1) as number;
      const previous = result[position] as Accepted;
      if (previous.entry.epoch <= slot.entry.epoch) break;
      if (previous.round === slot.round) return null;
      if (previous.round > slot.round) {
        keep = false;
      } else {
        result[position] = null;
        retained.pop();
      }
    }
    if (!keep) continue;
    retained.push(result.length - 1);
    result[result.length - 1] = slot;
  }
  return result;
}
