import type { AcceptedEpochs } from "../engine-kind.ts";
import { decodeHardState, noHardState } from "./hard-state.ts";

/**
 * Implements `AcceptedEpochs` for Raft. By log matching, the whole log is a prefix of the log of the leader that wrote
 * its last entry.
 */
export const acceptedEpochs: AcceptedEpochs = (bytes, last) => {
  const state = bytes === null ? noHardState : decodeHardState(bytes);
  return ({ index }) => (!state.untrusted && index <= state.commit ? Number.POSITIVE_INFINITY : last.epoch);
};
