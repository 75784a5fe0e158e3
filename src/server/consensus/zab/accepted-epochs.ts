import type { AcceptedEpochs } from "../engine-kind.ts";
import { decodeHardState, noHardState } from "./hard-state.ts";

/**
 * Treats the whole uncommitted log as accepted in `currentEpoch`, even before that epoch's leader appends an entry.
 * Committed entries rank above every epoch.
 */
export const acceptedEpochs: AcceptedEpochs = (bytes, last) => {
  const saved = bytes === null ? noHardState : decodeHardState(bytes);
  const { commit, currentEpoch } = saved.untrusted ? noHardState : saved;
  return ({ index }) => (index <= commit ? Number.POSITIVE_INFINITY : Math.max(currentEpoch, last.epoch));
};
