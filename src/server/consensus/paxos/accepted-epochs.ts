import type { AcceptedEpochs } from "../engine-kind.ts";
import { Ballots } from "./ballots.ts";
import { decodeHardState, noHardState } from "./hard-state.ts";

/** In Paxos, each slot records the round in which it was accepted, which is never below the epoch of its value. */
export const acceptedEpochs: AcceptedEpochs = (bytes) => {
  const saved = bytes === null ? noHardState : decodeHardState(bytes);
  const { decided, runs } = saved.untrusted ? noHardState : saved;
  const ballots = new Ballots(runs);
  return ({ index, epoch }) => (index <= decided ? Number.POSITIVE_INFINITY : Math.max(epoch, ballots.at(index)));
};
