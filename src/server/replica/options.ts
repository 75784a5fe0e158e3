/** A replica's dependencies and settings, and the events that it reports to its owner. */

import type { ClusterId, Environment, GroupId, MemberId } from "../../environment.ts";
import type { Engine, SnapshotMeta } from "../consensus/engine.ts";
import type { Transport } from "../peers/transport.ts";
import type { GroupStorage } from "../persistence/storage.ts";
import type { Keyspace } from "../state-machine/keyspace.ts";
import type { CommitDelayPolicy } from "./commit-delay.ts";
import type { CompactorOptions } from "./compactor.ts";
import type { MemoryGuardOptions } from "./memory-guard.ts";
import type { SnapshotPolicy } from "./snapshot-taker.ts";

export interface ReplicaOptions {
  readonly environment: Environment;
  readonly clusterId: ClusterId;
  /** Returns the bootstrap ID, or 0n while it is unknown. */
  readonly bootstrapId?: () => bigint;
  readonly memberId: MemberId;
  readonly group: GroupId;
  readonly storage: GroupStorage;
  readonly transport: Transport;
  readonly engine: Engine;
  /** The state at `snapshot`, or an empty keyspace if there is no snapshot. */
  readonly keyspace: Keyspace;
  readonly snapshot: SnapshotMeta | null;
  readonly snapshotPolicy: SnapshotPolicy;
  /** Number of entries covered by a snapshot that are kept in memory for slightly lagging peers. */
  readonly catchUpEntries: number;
  /** Maximum total size of the entries kept by `catchUpEntries`, in bytes. */
  readonly catchUpBytes: number;
  /** Maximum bytes of snapshot data in one message to a peer. */
  readonly snapshotChunkBytes: number;
  /** Unacknowledged snapshot chunks are resent after this long without an acknowledgement. */
  readonly snapshotResendMs: number;
  readonly compactor: CompactorOptions;
  readonly strictReconfigCheck: boolean;
  /** Maximum number of learners in the cluster. Default: 1. */
  readonly maxLearners?: number | undefined;
  readonly callTimeoutMs: number;
  readonly tickMs: number;
  /** If true, no tick is omitted while nothing is due. Default: false. */
  readonly ticksWhileIdle?: boolean | undefined;
  /** The engine's heartbeat interval. Default: 100. */
  readonly heartbeatMs?: number;
  /** The engine's election timeout. Default: 1,000. */
  readonly electionTimeoutMs?: number;
  /** Enables failure detection before the election timeout. Default: null. */
  readonly silence?: SilenceOptions | null;
  readonly commitDelay: CommitDelayPolicy;
  /** Limits on the number and the total size of the commands that are waiting for a result. */
  readonly maxPendingCommands: number;
  readonly maxPendingBytes: number;
  /**
   * The backpressure limit. Proposals stop when this many bytes of entries are waiting to be applied, or half as many
   * are waiting for the disk.
   */
  readonly maxBacklogBytes: number;
  /**
   * Heap budget in bytes for live data and history, including history retained by frozen keyspaces. Default: no limit.
   */
  readonly maxStateBytes?: number;
  /** Absent or null if memory is unlimited. */
  readonly memoryGuard?: MemoryGuardOptions | null;
  /** Peers to connect to until the log provides the membership. A joining member needs these. */
  readonly knownPeers: readonly { readonly id: MemberId; readonly peerUrls: readonly string[] }[];
  readonly diskBytes: () => number;
  readonly events: ReplicaEvents;
}

export interface SilenceOptions {
  /** The shortest silence after which a leader is suspected (silence-limits.ts). */
  readonly minMs: number;
  readonly heartbeatMs: number;
}

export interface ReplicaEvents {
  /** The entries up to `index` are committed, and have been passed to the storage. */
  committed?(index: number, durableIndex: number): void;
  /**
   * Called on a fatal error, such as an invariant violation or data corruption. The replica has stopped, and the member
   * must shut down.
   */
  failed(error: unknown): void;
  /** Called when this member has been removed from the cluster. */
  removed(): void;
}
