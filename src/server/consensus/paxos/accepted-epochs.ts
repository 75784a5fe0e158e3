import type { AcceptedEpochs } from "../engine-kind.ts";
import { Ballots } from "./ballots.ts";
import { decodeHardState, emptyHardState } from "./hard-state.ts";

/**
 * Reads from the hard state the round in which each slot was accepted, which is never below the epoch of its value.
 * Decided slots yield Infinity. An untrusted hard state is ignored.
 */
export const acceptedEpochs: AcceptedEpochs = (bytes) => {
  const saved = bytes === null ? emptyHardState : decodeHardState(bytes);
  const { decided, runs } = saved.untrusted ? emptyHardState : saved;
  const ballots = new Ballots(runs);
  return ({ index, epoch }) => (index <= decided ? Number.POSITIVE_INFINITY : Math.max(epoch, ballots.at(index)));
};
