/**
 * Internal sizes and intervals that have no flag, because the defaults suit all deployments. The simulator picks other
 * values at random, mostly small ones, so that rare events happen often.
 */

import type { TransportLimits } from "../peers/limits.ts";
import { defaultSegmentBytes } from "../persistence/open-storage.ts";
import { defaultReusePolicy, type ReusePolicy } from "../persistence/recycled-segments.ts";
import { type CommitDelayPolicy, defaultCommitDelay } from "../replica/commit-delay.ts";
import type { MemoryCeiling } from "../replica/memory-guard.ts";

const MIB = 1024 ** 2;

export interface MemberTuning {
  readonly tickMs: number;
  /** If true, no tick is omitted while nothing is due. The test cluster needs that to skip idle time. */
  readonly ticksWhileIdle?: boolean;
  /** If set, followers may suspect a leader after this much silence, even with an explicit election timeout. */
  readonly minSilenceMs?: number;
  /** The size of a log segment. */
  readonly segmentBytes: number;
  readonly segmentReuse: ReusePolicy;
  /**
   * The minimum bytes of log that trigger a snapshot before the entry count does. The threshold is higher if the last
   * snapshot was larger.
   */
  readonly snapshotLogBytes: number;
  /**
   * The size to which the log may grow before a snapshot when the stored values are large. A restart reads the whole
   * log into memory.
   */
  readonly deferredLogBytes: number;
  /** Bytes of entries that stay in memory after a snapshot, so that slow peers can catch up. */
  readonly catchUpBytes: number;
  /** The maximum bytes of snapshot data in one message to a peer. */
  readonly snapshotChunkBytes: number;
  /** Snapshot chunks are sent again if no acknowledgement arrives for this long. */
  readonly snapshotResendMs: number;
  /** This field and the next three have the same meaning as in `EngineOptions`. */
  readonly maxMessageBytes: number;
  readonly maxInflightMessages: number;
  readonly maxInflightBytes: number;
  readonly maxUncommittedBytes: number;
  /**
   * How long the leader may delay commit notices to a member on which no client is waiting. That member's watchers and
   * serializable reads lag accordingly; under steady writes, those reads lag up to five times as long.
   */
  readonly commitNoticeMs: number;
  readonly commitDelay: CommitDelayPolicy;
  /** This field and the next two have the same meaning as in `ReplicaOptions`. */
  readonly maxPendingCommands: number;
  readonly maxPendingBytes: number;
  readonly maxStateBytes: number;
  /** Absent if memory is unlimited. */
  readonly memoryCeiling?: MemoryCeiling;
  /** True if `start()` has chosen the quota, because the user set none. */
  readonly hasFittedQuota?: boolean;
  /** Bytes charged against the quota for each key, in addition to the key's size. */
  readonly keyReserveBytes: number;
  /** A call times out after this duration plus two election timeouts. */
  readonly callTimeoutMs: number;
  /** Overrides of the transport's default limits. */
  readonly links: Partial<TransportLimits>;
}

export const defaultTuning: MemberTuning = {
  tickMs: 10,
  segmentBytes: defaultSegmentBytes,
  segmentReuse: defaultReusePolicy,
  snapshotLogBytes: 64 * MIB,
  deferredLogBytes: 1024 * MIB,
  catchUpBytes: 64 * MIB,
  snapshotChunkBytes: MIB / 4,
  snapshotResendMs: 2_000,
  maxMessageBytes: MIB,
  maxInflightMessages: 512,
  maxInflightBytes: 32 * MIB,
  maxUncommittedBytes: 128 * MIB,
  commitNoticeMs: 2,
  commitDelay: defaultCommitDelay,
  maxPendingCommands: 50_000,
  maxPendingBytes: 128 * MIB,
  maxStateBytes: Number.POSITIVE_INFINITY,
  keyReserveBytes: 0,
  callTimeoutMs: 5_000,
  links: {},
};

/** The fraction of a small disk that one log segment takes. The log between two snapshots takes twice as much. */
const SEGMENT_SHARE = 1 / 32;
/** Segment sizes are a multiple of this. */
const BLOCK_BYTES = 4096;

/**
 * Scales the log sizes down for a small disk. With the defaults, the log would fill the disk before the next snapshot
 * is due. The snapshot could then not be written, so the log could not be truncated, and the member would be blocked
 * forever.
 * @param capacityBytes the space available to the data directory: its current size plus the free space
 */
export function tuningForCapacity(
  capacityBytes: number,
): Pick<MemberTuning, "segmentBytes" | "snapshotLogBytes" | "deferredLogBytes"> {
  const segmentBytes = Math.max(MIB, Math.ceil((capacityBytes * SEGMENT_SHARE) / BLOCK_BYTES) * BLOCK_BYTES);
  return {
    segmentBytes: Math.min(defaultTuning.segmentBytes, segmentBytes),
    snapshotLogBytes: Math.min(defaultTuning.snapshotLogBytes, 2 * segmentBytes),
    deferredLogBytes: Math.min(defaultTuning.deferredLogBytes, segmentBytes),
  };
}
