/** Configuration of a simulated cluster. */
import type { MemberId } from "../../../environment.ts";
import type { EngineOptions } from "../engine.ts";

export interface ClusterOptions {
  readonly seed: number;
  readonly voters: readonly MemberId[];
  readonly learners?: readonly MemberId[];
  /** Members that start with empty storage, to be added later. */
  readonly joiners?: readonly MemberId[];
  /** Overrides `defaultEngine` for all members. */
  readonly engine?: Partial<EngineOptions>;
  /** Overrides `engine` for one member. */
  readonly perMember?: (id: MemberId) => Partial<EngineOptions>;
  /** Mean interval between a member's ticks (default 25). */
  readonly tickMs?: number;
  /**
   * Number of applied entries between snapshots, or 0 for no snapshots. Compaction keeps the last `keepEntries` entries
   * that the snapshot covers in memory.
   */
  readonly snapshotEvery?: number;
  readonly keepEntries?: number;
  /**
   * Whether to check on the simulated disks that a quorum holds each committed entry (default true). Disable it in
   * tests that lose durable data.
   */
  readonly checkDurable?: boolean;
  /** Whether members receive `linkUp` and `linkLost` inputs when peers start and crash. */
  readonly reportLinks?: boolean;
  /** The `silenceLimit` that a member is given for its leader at each tick. Default: none. */
  readonly silenceLimitMs?: ((id: MemberId) => number) | undefined;
}

export const defaultEngine: Omit<EngineOptions, "id" | "seed"> = {
  electionTimeoutMs: 1000,
  heartbeatIntervalMs: 100,
  leaseReads: false,
  clockDriftMs: 100,
  diskStallMs: 2000,
  maxMessageBytes: 1024,
  maxInflightMessages: 8,
  maxInflightBytes: 4096,
  maxUncommittedBytes: 65536,
  priority: 0,
};
