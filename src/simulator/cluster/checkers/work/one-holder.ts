/**
 * Checks that a message or message group is held by one consumer at a time, measured in simulator time. As with locks,
 * the holder of an ungrouped message must be notified before its claim is deleted. Both checks skip holders whose clock
 * was stopped.
 */
import type { WorkChecker } from "../../work/history.ts";
import { findLateAbort } from "../recipes/abort-before-handover.ts";
import { findOverlap } from "../recipes/exclusion.ts";

const NAME = "one consumer at a time";

export const oneHolder: WorkChecker = {
  name: NAME,
  source: "work/queue/delivery/delivery.ts, message-group.ts",
  check({ holdings }, reference) {
    // A group's claim outlives its individual deliveries, so the notification check covers only ungrouped messages.
    const claims = holdings.filter(({ resource }) => resource.startsWith("message "));
    return findOverlap(NAME, holdings) ?? findLateAbort(NAME, claims, reference);
  },
};
