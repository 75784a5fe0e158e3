import type { AcceptedEpochs } from "../engine-kind.ts";
import { decodeHardState, noHardState } from "./hard-state.ts";

/** The whole log is the history of the leader of `currentEpoch`, even before that leader adds an entry. */
export const acceptedEpochs: AcceptedEpochs = (bytes, last) => {
  const saved = bytes === null ? noHardState : decodeHardState(bytes);
  const { commit, currentEpoch } = saved.untrusted ? noHardState : saved;
  return ({ index }) => (index <= commit ? Number.POSITIVE_INFINITY : Math.max(currentEpoch, last.epoch));
};
