/**
 * A message, or the line of a key, is held by one consumer at a time, by true time, and its holder is told before the claim
 * is gone: the same as of locks.
 */
import type { WorkChecker } from "../../work/history.ts";
import { findLateAbort } from "../recipes/abort-before-handover.ts";
import { findOverlap } from "../recipes/exclusion.ts";

const NAME = "one consumer at a time";

export const oneHolder: WorkChecker = {
  name: NAME,
  source: "client/work/queue/delivery.ts, message-group.ts",
  check({ holdings }, truth) {
    // The claim of a line outlives what is given out of it.
    const claims = holdings.filter(({ resource }) => resource.startsWith("message "));
    return findOverlap(NAME, holdings) ?? findLateAbort(NAME, claims, truth);
  },
};
