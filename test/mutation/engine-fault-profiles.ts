/**
 * Lives of bare engines in which a defect's situation is common: as the seed draws them, with more of what is needed. Neither
 * when anything happens is said here, nor to whom.
 */

import type { SwarmPlan } from "../../src/server/consensus/testing/swarm-plan.ts";
import type { TargetedScenarioName } from "../../src/server/consensus/testing/targeted.ts";

export type EngineProfileName =
  | "lost writes"
  | "stalled disks"
  | "leases at their ends"
  | "reads of old leaders"
  | "tails of old leaders"
  | "members that change";

const profiles: Readonly<Record<EngineProfileName, (plan: SwarmPlan) => SwarmPlan>> = {
  /** Disks lose what they had acknowledged. Six of seven plans have none of that: small clusters could not bear it. */
  "lost writes": (plan) => ({ ...plan, members: 3 + (plan.members % 3), damage: true, phase2: null }),

  /** Nothing but disks is slow or hangs, so that a leader stays one for as long as its own does. */
  "stalled disks": (plan) => ({
    ...plan,
    members: 2 + (plan.members % 3),
    joiners: 0,
    partitions: false,
    crashes: false,
    pauses: false,
    slowDisks: true,
    reconfigurations: false,
    transfers: false,
    damage: false,
    steps: 100,
    targetedScenarios: [],
    phase2: null,
  }),

  "leases at their ends": (plan) => ({
    ...withScenarios(plan, ["leaseAfterRestart", "delayedHeartbeats", "delayedTransfer"]),
    leaseReads: true,
  }),
  "reads of old leaders": (plan) => ({
    ...withScenarios(plan, ["delayedHeartbeats", "staleLeader"]),
    leaseReads: false,
  }),
  "tails of old leaders": (plan) => withScenarios(plan, ["figureEight", "crashDuringTruncation"]),
  "members that change": (plan) => ({
    ...withScenarios(plan, ["earlyReconfiguration", "massReplacement"]),
    joiners: 2,
    reconfigurations: true,
  }),
};

/** Groups that go from one of these ordeals to the next; most plans have few of a kind, or none. */
function withScenarios(plan: SwarmPlan, scenarios: readonly TargetedScenarioName[]): SwarmPlan {
  return {
    ...plan,
    members: 3 + (plan.members % 3),
    joiners: 0,
    reconfigurations: false,
    damage: false,
    steps: 80,
    targetedScenarios: scenarios,
    targetedRate: 0.15,
    phase2: null,
  };
}

export function isEngineProfile(profile: string): profile is EngineProfileName {
  return Object.hasOwn(profiles, profile);
}

/** @param habitat others than those of engines change nothing */
export function applyEngineProfile(profile: string, plan: SwarmPlan): SwarmPlan {
  return isEngineProfile(profile) ? profiles[profile](plan) : plan;
}
