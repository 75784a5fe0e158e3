/**
 * Zab's safety properties: the ten of its TLA+ specification (`Zab.tla`, apache/zookeeper,
 * zookeeper-specifications/protocol-spec), under the same names, and two that the specification assumes.
 */
import type { ObservedGroup, Property } from "../../invariant-checks/property.ts";
import { Agreement } from "./agreement.ts";
import { CommittedByAdoption } from "./committed-by-adoption.ts";
import { GlobalPrimaryOrder } from "./global-primary-order.ts";
import { Integrity } from "./integrity.ts";
import { LeaderHasLatestHistory } from "./leader-has-latest-history.ts";
import { Leadership1 } from "./leadership-1.ts";
import { Leadership2 } from "./leadership-2.ts";
import { LocalPrimaryOrder } from "./local-primary-order.ts";
import { PrefixConsistency } from "./prefix-consistency.ts";
import { PrimaryIntegrity } from "./primary-integrity.ts";
import { Proposals } from "./proposals.ts";
import { ShouldNotBeTriggered } from "./should-not-be-triggered.ts";
import { TotalOrder } from "./total-order.ts";

export function zabProperties(group: ObservedGroup): readonly Property[] {
  return [...specifiedProperties(group), new CommittedByAdoption(group), new LeaderHasLatestHistory()];
}

/** Returns the specification's ten properties for one group. The first records the proposals that the others read. */
export function specifiedProperties(group: ObservedGroup): readonly Property[] {
  const proposals = new Proposals();
  return [
    new ShouldNotBeTriggered(proposals),
    new Leadership1(group),
    new Leadership2(),
    new PrefixConsistency(),
    new Integrity(proposals),
    new Agreement(),
    new TotalOrder(),
    new LocalPrimaryOrder(proposals),
    new GlobalPrimaryOrder(),
    new PrimaryIntegrity(),
  ];
}
