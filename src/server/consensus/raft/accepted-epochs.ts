import type { AcceptedEpochs } from "../engine-kind.ts";
import { decodeHardState, emptyHardState } from "./hard-state.ts";

/**
 * Implements `AcceptedEpochs` for Raft. By log matching, the whole log is a prefix of the log of the leader that wrote
 * its last entry, so every entry counts as accepted in the last entry's epoch. Committed entries yield Infinity, unless
 * the hard state is untrusted.
 */
export const acceptedEpochs: AcceptedEpochs = (bytes, last) => {
  const state = bytes === null ? emptyHardState : decodeHardState(bytes);
  return ({ index }) => (!state.untrusted && index <= state.commit ? Number.POSITIVE_INFINITY : last.epoch);
};
