/** Returns the invariant checks that are specific to Multi-Paxos. */
import type { ObservedGroup, Property } from "../../invariant-checks/property.ts";
import { ChosenInOneBallot } from "./chosen-in-one-ballot.ts";
import { DecidedValuesStable } from "./decided-values-stable.ts";
import { MonotonicBallots } from "./monotonic-ballots.ts";
import { Nontriviality } from "./nontriviality.ts";
import { OneChangeAtATime } from "./one-change-at-a-time.ts";
import { OneValuePerBallot } from "./one-value-per-ballot.ts";
import { SlotConsistency } from "./slot-consistency.ts";

export function paxosProperties(group: ObservedGroup): readonly Property[] {
  return [
    new SlotConsistency(),
    new Nontriviality(group),
    new MonotonicBallots(),
    new OneValuePerBallot(),
    new ChosenInOneBallot(group),
    new DecidedValuesStable(group),
    new OneChangeAtATime(group),
  ];
}
