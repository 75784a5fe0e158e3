/** A replica's metrics. `member/server-metrics.ts` exports them to Prometheus. */
import type { MemberId } from "../../environment.ts";

/** Measurements whose distribution matters. Durations in milliseconds, except `leaseTtl`, which is in seconds. */
export type Sample =
  | "applyBatch"
  | "compactionPause"
  | "compaction"
  | "leaseTtl"
  | "snapshotSave"
  | "snapshotSync"
  | "receivedSnapshotSave"
  | "receivedSnapshotSync";

export type SnapshotDirection = "send" | "receive";

/** Called when a snapshot transfer starts. May return a function to call with its outcome. */
export type TransferObserver = (peer: MemberId) => ((succeeded: boolean) => void) | undefined;

export interface PeerCounters {
  sentBytes: number;
  receivedBytes: number;
  sendFailures: number;
  disconnects: number;
}

/** Totals since the member started, and callbacks for individual measurements. */
export class ReplicaCounters {
  leaderChanges = 0;
  proposalsFailed = 0;
  /** Writes whose calls ended before they entered a batch. */
  proposalsDropped = 0;
  readIndexes = 0;
  slowReadIndexes = 0;
  readIndexesFailed = 0;
  leasesGranted = 0;
  leasesRenewed = 0;
  /**
   * Number of lease renewal batches that needed no heartbeat round, because the forwarding follower confirmed the
   * leadership.
   */
  endorsedRenewalBatches = 0;
  /** Commit delays that ended because of their time limit. */
  commitDelaysExpired = 0;
  leasesRevoked = 0;
  leasesExpired = 0;
  learnersPromoted = 0;
  leaderSendFailures = 0;
  logBytes = 0;
  snapshotsSent = 0;
  snapshotsInstalled = 0;
  installingSnapshot = false;
  /** Time of the last compaction as Unix time in milliseconds, or 0 if there has been none. */
  lastCompactionAt = 0;
  /** One entry for each current peer. */
  readonly peers: Map<MemberId, PeerCounters> = new Map();
  onSync: ((durationMs: number) => void) | null = null;
  onSample: ((sample: Sample, value: number) => void) | null = null;
  onApply: ((commandKind: number, succeeded: boolean, durationMs: number) => void) | null = null;
  onRange: ((succeeded: boolean, durationMs: number) => void) | null = null;
  onRoundTrip: ((peer: MemberId, durationMs: number) => void) | null = null;
  onPromotionFailure: ((reason: string) => void) | null = null;
  /** Called when a transfer starts. The returned function is called once, when it ends. */
  onSnapshotTransfer: ((direction: SnapshotDirection, peer: MemberId) => (succeeded: boolean) => void) | null = null;
}
