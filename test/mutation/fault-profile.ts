/** The definition of a fault profile for whole clusters. */
import type { SeededRandom } from "../../src/server/consensus/random.ts";
import type { FaultKind } from "../../src/simulator/cluster/faults/fault.ts";
import type { Plan } from "../../src/simulator/cluster/plan/plan.ts";

export interface FaultProfile {
  /** Only these kinds of faults; absent: as drawn. */
  readonly faults?: readonly FaultKind[];
  /** Size of the cluster, between these; absent: as drawn. */
  readonly members?: readonly [number, number];
  /** Time with faults, ms, evenly between these. */
  readonly forMs?: readonly [number, number];
  /** Changes the plan further; `random` is a stream of the seed's own. */
  readonly shape?: (plan: Plan, random: SeededRandom) => Plan;
}

/** Clients that only read and write. */
export const QUIET = { watchers: 0, readers: 0, leaseholders: 0, lockers: 0 } as const;
