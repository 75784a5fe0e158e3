/** Where a defect is hunted: what a seed stands for there. */

import { type EngineHabitatName, isOfEngines } from "./engine-fault-profiles.ts";
import type { HabitatName } from "./fault-profiles.ts";
import { type Defect, type Level, levelOf } from "./mutant.ts";

export interface Ground {
  readonly level: Level;
  readonly habitat: HabitatName | EngineHabitatName;
  /** Name in `src/server/consensus/engines.ts`. */
  readonly engine: string;
}

export interface GroundWish {
  /** Absent: where the defect shows soonest. */
  readonly level?: Level | null;
  /** Plans as they are drawn, whatever habitat the defect has. */
  readonly wild?: boolean;
}

/** @param anyEngine what runs for a defect that any protocol shows. */
export function homeOf(defect: Defect, anyEngine: string, { level = null, wild = false }: GroundWish = {}): Ground {
  const at = level ?? levelOf(defect);
  const { habitat = "any life", engine } = defect;
  const isThere = !wild && at === (isOfEngines(habitat) ? "engine" : "cluster");
  return { level: at, habitat: isThere ? habitat : "any life", engine: engine === "any" ? anyEngine : engine };
}

export function describeGround({ level, habitat }: Ground): string {
  if (level === "protocol") return "commit protocols";
  if (level === "cluster") return habitat;
  return habitat === "any life" ? "bare engines" : `engines: ${habitat}`;
}
