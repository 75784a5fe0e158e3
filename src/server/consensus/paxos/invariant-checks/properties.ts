/** What holds of Multi-Paxos alone. */
import type { ObservedGroup, Property } from "../../invariant-checks/property.ts";
import { ChosenInOneBallot } from "./chosen-in-one-ballot.ts";
import { DecidedValuesStay } from "./decided-values-stable.ts";
import { BallotsGrow } from "./monotonic-ballots.ts";
import { Nontriviality } from "./nontriviality.ts";
import { ChangesInTurn } from "./one-change-at-a-time.ts";
import { OneValueABallot } from "./one-value-per-ballot.ts";
import { SlotConsistency } from "./slot-consistency.ts";

export function paxosProperties(group: ObservedGroup): readonly Property[] {
  return [
    new SlotConsistency(),
    new Nontriviality(group),
    new BallotsGrow(),
    new OneValueABallot(),
    new ChosenInOneBallot(group),
    new DecidedValuesStay(group),
    new ChangesInTurn(group),
  ];
}
