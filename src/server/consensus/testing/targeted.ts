/**
 * Schedules with an intention: each brings about, with what chance adds, a situation that known bugs needed and that
 * random faults reach too seldom.
 */

import type { ScenarioContext } from "./scenario-context.ts";
import { tornReturn } from "./targeted/crash-during-truncation.ts";
import { lateAnswers } from "./targeted/delayed-heartbeats.ts";
import { lateHandOver } from "./targeted/delayed-transfer.ts";
import { hastyChanges } from "./targeted/early-reconfiguration.ts";
import { figureEight } from "./targeted/figure-eight.ts";
import { forgottenPromises } from "./targeted/lease-after-restart.ts";
import { lostAcknowledgements } from "./targeted/lost-acknowledgements.ts";
import { changeOfGuard } from "./targeted/mass-replacement.ts";
import { echoes } from "./targeted/pre-restart-responses.ts";
import { unawareLeader } from "./targeted/stale-leader.ts";

export type TargetedScenarioName =
  | "echoes"
  | "figureEight"
  | "forgottenPromises"
  | "hastyChanges"
  | "lateAnswers"
  | "lateHandOver"
  | "lostAcknowledgements"
  | "tornReturn"
  | "unawareLeader"
  | "changeOfGuard";

const scenarios: { readonly [name in TargetedScenarioName]: (context: ScenarioContext) => void } = {
  echoes,
  figureEight,
  forgottenPromises,
  hastyChanges,
  lateAnswers,
  lateHandOver,
  lostAcknowledgements,
  tornReturn,
  unawareLeader,
  changeOfGuard,
};

export const targetedScenarioNames: readonly TargetedScenarioName[] = Object.keys(scenarios) as TargetedScenarioName[];

/** Runs one. It may leave links cut and members down, but holds up and filters no messages any more. */
export function runTargetedScenario(name: TargetedScenarioName, context: ScenarioContext): void {
  const { network } = context.cluster;
  scenarios[name](context);
  network.filter = () => true;
  network.extraDelayMs = () => 0;
}
