/**
 * Sizes and intervals within a member that no flag sets: good for all. The simulator draws others, small ones above
 * all, so that what is rare with these happens often.
 */

import type { TransportLimits } from "../peers/limits.ts";
import { defaultSegmentBytes } from "../persistence/open-storage.ts";
import { defaultReusePolicy, type ReusePolicy } from "../persistence/recycled-segments.ts";

const MIB = 1024 ** 2;

export interface MemberTuning {
  readonly tickMs: number;
  /** Bytes of one file of the log. */
  readonly segmentBytes: number;
  readonly segmentReuse: ReusePolicy;
  /** The least bytes of log between two snapshots, however few entries. */
  readonly snapshotLogBytes: number;
  /** With large values, the log may grow to this size before a snapshot. A restart reads it into memory. */
  readonly deferredLogBytes: number;
  /** Bytes of entries behind a snapshot that stay in memory for peers that lag a little. */
  readonly catchUpBytes: number;
  /** The most bytes of a snapshot in one message to a peer. */
  readonly snapshotChunkBytes: number;
  /** Without an acknowledgement for this long, what was sent of a snapshot is sent again. */
  readonly snapshotResendMs: number;
  /** As in `EngineOptions`. */
  readonly maxMessageBytes: number;
  readonly maxInflightMessages: number;
  readonly maxInflightBytes: number;
  readonly maxUncommittedBytes: number;
  /** How long a member that nobody waits for may be behind the leader's commits (its watchers, its serializable reads). */
  readonly commitNoticeMs: number;
  /** As in `ReplicaOptions`. */
  readonly maxPendingCommands: number;
  readonly maxPendingBytes: number;
  readonly maxStateBytes: number;
  /** Counted against the quota for each key, in addition to its size. */
  readonly keyReserveBytes: number;
  /** A call is given up after this and two election timeouts. */
  readonly callTimeoutMs: number;
  /** Other than the transport's own. */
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
  maxPendingCommands: 50_000,
  maxPendingBytes: 128 * MIB,
  maxStateBytes: Number.POSITIVE_INFINITY,
  keyReserveBytes: 0,
  callTimeoutMs: 5_000,
  links: {},
};

/** One file of the log takes this part of a small disk, and the log between two snapshots twice as much. */
const SEGMENT_SHARE = 1 / 32;
/** Files of the log have a multiple of this. */
const BLOCK_BYTES = 4096;

/**
 * What differs where there is little room. With the usual sizes the log would take all of it before the next snapshot is due,
 * which then has none; and without a snapshot the log stays: the member would wait for ever.
 * @param roomBytes of the data directory: what it has, and what is free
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
