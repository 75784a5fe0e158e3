/**
 * Targeted fault scenarios. Each sets up, with random variations, a situation that triggered known bugs and that purely
 * random faults rarely reach.
 */

import type { ScenarioContext } from "./scenario-context.ts";
import { crashDuringTruncation } from "./targeted/crash-during-truncation.ts";
import { delayedHeartbeats } from "./targeted/delayed-heartbeats.ts";
import { delayedTransfer } from "./targeted/delayed-transfer.ts";
import { earlyReconfiguration } from "./targeted/early-reconfiguration.ts";
import { figureEight } from "./targeted/figure-eight.ts";
import { leaseAfterRestart } from "./targeted/lease-after-restart.ts";
import { lostAcknowledgements } from "./targeted/lost-acknowledgements.ts";
import { massReplacement } from "./targeted/mass-replacement.ts";
import { preRestartResponses } from "./targeted/pre-restart-responses.ts";
import { staleLeader } from "./targeted/stale-leader.ts";

export type TargetedScenarioName =
  | "preRestartResponses"
  | "figureEight"
  | "leaseAfterRestart"
  | "earlyReconfiguration"
  | "delayedHeartbeats"
  | "delayedTransfer"
  | "lostAcknowledgements"
  | "crashDuringTruncation"
  | "staleLeader"
  | "massReplacement";

const scenarios: { readonly [name in TargetedScenarioName]: (context: ScenarioContext) => void } = {
  preRestartResponses,
  figureEight,
  leaseAfterRestart,
  earlyReconfiguration,
  delayedHeartbeats,
  delayedTransfer,
  lostAcknowledgements,
  crashDuringTruncation,
  staleLeader,
  massReplacement,
};

export const targetedScenarioNames: readonly TargetedScenarioName[] = Object.keys(scenarios) as TargetedScenarioName[];

/** Runs one scenario. It may leave links cut and members down, but its message delays and filters are removed. */
export function runTargetedScenario(name: TargetedScenarioName, context: ScenarioContext): void {
  const { network } = context.cluster;
  scenarios[name](context);
  network.filter = () => true;
  network.extraDelayMs = () => 0;
}
