/** Where a defect is hunted: what a seed stands for there. */

import { type EngineProfileName, isEngineProfile } from "./engine-fault-profiles.ts";
import type { ProfileName } from "./fault-profiles.ts";
import { type Level, levelOf, type Mutant } from "./mutant.ts";

export interface Target {
  readonly level: Level;
  readonly profile: ProfileName | EngineProfileName;
  /** Name in `src/server/consensus/engines.ts`. */
  readonly engine: string;
}

export interface TargetOptions {
  /** Absent: where the defect shows soonest. */
  readonly level?: Level | null;
  /** Plans as they are drawn, whatever habitat the defect has. */
  readonly wild?: boolean;
}

/** @param anyEngine what runs for a defect that any protocol shows. */
export function targetOf(
  mutant: Mutant,
  anyEngine: string,
  { level = null, wild = false }: TargetOptions = {},
): Target {
  const chosenLevel = level ?? levelOf(mutant);
  const { profile = "any life", engine } = mutant;
  const usesProfile = !wild && chosenLevel === (isEngineProfile(profile) ? "engine" : "cluster");
  return {
    level: chosenLevel,
    profile: usesProfile ? profile : "any life",
    engine: engine === "any" ? anyEngine : engine,
  };
}

export function describeTarget({ level, profile }: Target): string {
  if (level === "protocol") return "commit protocols";
  if (level === "cluster") return profile;
  return profile === "any life" ? "bare engines" : `engines: ${profile}`;
}
