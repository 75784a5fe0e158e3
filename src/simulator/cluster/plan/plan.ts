/**
 * The complete description of a run, generated from its seed. The same plan always produces the same run, byte for
 * byte.
 *
 * `quorate simulate --trace` writes the plan as JSON on the first line of its file. Field names, operation names and
 * fault kinds, including those of the nested plans, are therefore a released format and must not be renamed.
 */
import type { MemberTuning } from "../../../server/member/member-tuning.ts";
import type { DirectIo } from "../../virtual/file-disk.ts";
import type { Fault } from "../faults/fault.ts";
import type { RecipePlan } from "./recipe-plan.ts";
import type { WorkloadPlan } from "./workload-plan.ts";

/** Direct IO settings. `shortWriteChance` is the probability that a write transfers only some of its bytes. */
export type DirectIoPlan = Pick<DirectIo, "bufferBytes" | "alignmentBytes" | "shortWriteChance">;

/** The settings shared by all members. */
export interface ClusterPlan {
  readonly engine: string;
  /** The size of the phase 2 quorum (see `MemberOptions`), or null for a majority. */
  readonly phase2Quorum: number | null;
  readonly members: number;
  readonly electionMs: number;
  readonly heartbeatMs: number;
  readonly leaseReads: boolean;
  /** Whether members have different leadership priorities. */
  readonly priorities: boolean;
  readonly snapshotCount: number;
  readonly snapshotCatchupEntries: number;
  readonly historyBudgetBytes: number;
  readonly quotaBytes: number;
  readonly watchProgressIntervalMs: number;
  /**
   * The pacing of watch responses, in ms per watcher (see `WatchPacer`). If null, each member chooses it at random when
   * it starts, and usually gets the production value.
   */
  readonly watchPaceMsPerWatcher: number | null;
  /** Null if the disks do not support direct IO. */
  readonly directIo: DirectIoPlan | null;
  readonly tuning: Partial<MemberTuning>;
  /** Whether the network splits and merges a connection's chunks at arbitrary offsets. */
  readonly chunking: boolean;
  /** The range of network latency in the absence of faults. */
  readonly minDelayMs: number;
  readonly maxDelayMs: number;
  /** The maximum disk latencies in the absence of faults. */
  readonly writeMs: number;
  readonly syncMs: number;
}

/** A period in which no quorum can communicate. */
export type Outage = Pick<Fault, "at" | "forMs">;

export interface LargeValue {
  readonly bytes: number;
  /** What happens to the leader after `faultAt` times the duration of one transfer. */
  readonly fault: "pause" | "kill" | "resetLinks" | null;
  readonly faultAt: number;
}

export interface ThinLinksPlan {
  /** The bandwidth of each link between members. */
  readonly bytesPerMs: number;
  /** The unacknowledged bytes that a connection allows. */
  readonly bufferBytes: number;
  /** The duration of every name lookup, from the start of the run. */
  readonly lookupMs: number;
  readonly values: readonly LargeValue[];
}

export interface Plan {
  readonly seed: number;
  /** The duration of the fault phase, in ms. It is followed by a phase in which the cluster must converge. */
  readonly durationMs: number;
  readonly cluster: ClusterPlan;
  readonly workload: WorkloadPlan;
  /** Sorted by start time. */
  readonly faults: readonly Fault[];
  /** How long after its TTL a lease must be gone. Default: no bound. */
  readonly maxLeaseDelayMs?: number;
  /** Whether to check that outages do not count against leases. See `outagesOf`. Default: false. */
  readonly checksOutages?: boolean;
  /** Large values to write over slow links after the fault phase. Default: none. */
  readonly thinLinks?: ThinLinksPlan;
  /** The plan for client processes that run the library, or null if the run has only key-value clients. */
  readonly recipes: RecipePlan | null;
}
