/**
 * Generates the configuration of one swarm run from a seed. The configuration includes which faults are enabled and how
 * often they occur (swarm testing), because a run that omits a fault, such as crashes, reaches states that a run with
 * every fault enabled rarely does.
 */
import { faultTolerance } from "../invariant-checks/quorum.ts";
import { SeededRandom } from "../random.ts";
import { type TargetedScenarioName, targetedScenarioNames } from "./targeted.ts";

/** The parameters generated from a seed. */
export interface SwarmPlan {
  readonly seed: number;
  /** The number of initial voters. */
  readonly members: number;
  /** The number of additional members, which start outside the membership. */
  readonly joiners: number;
  readonly leaseReads: boolean;
  readonly clockDriftMs: number;
  readonly lossRate: number;
  readonly duplicateRate: number;
  /** The maximum network delay of a message. */
  readonly maxDelayMs: number;
  /** This flag and the next five each enable one kind of injected fault. */
  readonly partitions: boolean;
  readonly crashes: boolean;
  readonly pauses: boolean;
  readonly slowDisks: boolean;
  readonly reconfigurations: boolean;
  readonly transfers: boolean;
  /** Whether a member may lose acknowledged entries from its disk (`ScenarioContext.damage`). */
  readonly damage: boolean;
  /** Whether members have different election priorities. */
  readonly priorities: boolean;
  /** Whether starts, crashes and random partitions are reported to members as `linkUp` and `linkLost` inputs. */
  readonly reportLinks: boolean;
  /** The number of applied entries between snapshots. 0 disables snapshots. */
  readonly snapshotEvery: number;
  /** The number of steps (`Swarm.step`) before the faults stop. */
  readonly steps: number;
  /** The enabled targeted scenarios, and the probability of running one in a step. */
  readonly targetedScenarios: readonly TargetedScenarioName[];
  readonly targetedRate: number;
  /** The phase 2 (commit) quorum size, for protocols with flexible quorums. Null means a majority. */
  readonly phase2: number | null;
  /** The silence after which followers may suspect their leader, or null if they wait for the election timeout. */
  readonly silenceLimitMs: number | null;
}

/** The scenarios that are enabled more often in runs with lease reads. */
const leaseScenarios: readonly TargetedScenarioName[] = ["leaseAfterRestart", "delayedHeartbeats", "delayedTransfer"];

export function generatePlan(seed: number): SwarmPlan {
  const random = new SeededRandom(seed ^ 0x5eed);
  const withProbability = (probability: number): boolean => random.bernoulli(probability);
  const members = 1 + random.below(5);
  const leaseReads = withProbability(0.4);
  const damage = members >= 3 && withProbability(0.25);
  const isEnabled = (name: TargetedScenarioName): boolean => {
    if (name === "lostAcknowledgements") return damage && withProbability(0.6);
    return withProbability(leaseReads && leaseScenarios.includes(name) ? 0.65 : 0.35);
  };
  return {
    seed,
    members,
    joiners: random.below(3),
    leaseReads,
    clockDriftMs: 150,
    lossRate: withProbability(0.6) ? random.between(0, 0.2) : 0,
    duplicateRate: withProbability(0.5) ? random.between(0, 0.2) : 0,
    maxDelayMs: withProbability(0.3) ? 400 : withProbability(0.5) ? 40 : 2,
    partitions: withProbability(0.6),
    crashes: withProbability(0.7),
    pauses: withProbability(0.4),
    slowDisks: withProbability(0.4),
    reconfigurations: withProbability(0.5),
    transfers: withProbability(0.4),
    damage,
    priorities: withProbability(0.3),
    reportLinks: withProbability(0.6),
    snapshotEvery: withProbability(0.5) ? 5 + random.below(30) : 0,
    steps: 150,
    targetedScenarios: targetedScenarioNames.filter(isEnabled),
    targetedRate: random.between(0.01, 0.06),
    phase2: choosePhase2Quorum(seed, members, damage),
    silenceLimitMs: seed % 3 === 0 ? 200 + (seed % 7) * 50 : null,
  };
}

/**
 * Picks the phase 2 quorum size, or null for a majority. Uses a separate random stream, so that the choice does not
 * affect the rest of the plan.
 */
function choosePhase2Quorum(seed: number, members: number, damage: boolean): number | null {
  const random = new SeededRandom(seed ^ 0x71756f72);
  if (!random.bernoulli(0.3)) return null;
  const size = 1 + random.below(members);
  // With disk damage enabled, the quorums must tolerate at least one faulty member.
  return damage && faultTolerance(members, { flexibleQuorum: { phase2: size } }) < 1 ? null : size;
}
