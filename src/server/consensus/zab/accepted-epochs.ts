import type { AcceptedEpochs } from "../engine-kind.ts";
import { decodeHardState, emptyHardState } from "./hard-state.ts";

/**
 * Treats the whole uncommitted log as accepted in `currentEpoch` (or the last entry's epoch, if that is higher), even
 * before that epoch's leader appends an entry. Committed entries rank above every epoch. The hard state of an untrusted
 * member is ignored.
 */
export const acceptedEpochs: AcceptedEpochs = (bytes, lastEntry) => {
  const saved = bytes === null ? emptyHardState : decodeHardState(bytes);
  const { commit, currentEpoch } = saved.untrusted ? emptyHardState : saved;
  return ({ index }) => (index <= commit ? Number.POSITIVE_INFINITY : Math.max(currentEpoch, lastEntry.epoch));
};
