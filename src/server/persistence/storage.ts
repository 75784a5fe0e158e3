/**
 * Durable storage for all groups of one member: log entries, engine state and snapshots. It is independent of the
 * engine and does not interpret commands.
 *
 * Guarantees:
 * - Writes become durable in the order in which they were submitted.
 * - Recovery distinguishes a torn tail from damage by a decision table that covers every case.
 * - Damaged data is never returned as valid.
 * - An fsync error fails the storage permanently.
 */

import type { ClusterId, GroupId, MemberId } from "../../environment.ts";
import type { Entry, SnapshotMeta, Write } from "../consensus/engine.ts";
import type { CommitHint } from "./commit-hint.ts";

/**
 * Identifies the member that owns a data directory. Written when the directory is created, and checked at every
 * startup.
 */
export interface StorageIdentity {
  readonly clusterId: ClusterId;
  readonly memberId: MemberId;
  /** The engine's name; a directory made by one engine is refused by another. */
  readonly engine: string;
}

/** The contents of a group's storage when it was opened. */
export interface Recovered {
  readonly state: Uint8Array | null;
  readonly snapshot: SnapshotMeta | null;
  /** The contiguous entries after the snapshot. */
  readonly entries: readonly Entry[];
  /** See `EngineStart.untrusted`. */
  readonly untrusted: boolean;
  /**
   * Log messages about problems found during recovery, such as a dropped torn tail or a skipped snapshot. Empty if
   * there were none.
   */
  readonly findings: readonly string[];
}

export interface StorageEvents {
  /** Called when all writes of the group up to number `write` are on disk. */
  durable(group: GroupId, write: number): void;
  /** Called after a log batch has been written and synced, with the duration in milliseconds. */
  synced?(tookMs: number): void;
  /**
   * Called with true when the disk is full, and with false when it has space again. Writes that do not fit wait and are
   * retried.
   */
  full(isFull: boolean): void;
  /** Called when the storage has failed permanently. No further write will become durable, so the member must stop. */
  failed(error: Error): void;
}

/** A snapshot that is being written, in order, chunk by chunk. It is not visible until `commit` resolves. */
export interface SnapshotWriter {
  readonly meta: SnapshotMeta;
  /** Number of content bytes accepted so far. An interrupted transfer resumes here. */
  readonly offset: number;
  write(chunk: Uint8Array): Promise<void>;
  /**
   * Completes, syncs and publishes the snapshot. The group's older snapshots are then deleted, once they have no
   * readers.
   */
  commit(): Promise<void>;
  abort(): Promise<void>;
}

/**
 * A published snapshot that is open for reading. It stays readable until it is closed, even if a newer one replaces it.
 */
export interface SnapshotReader {
  readonly meta: SnapshotMeta;
  /** Bytes of content, without the file's own header and checksums. */
  readonly size: number;
  /** Returns up to `length` bytes of content from `offset`, verified against their checksums. */
  read(offset: number, length: number): Promise<Uint8Array>;
  close(): Promise<void>;
}

export interface GroupStorage {
  /**
   * The data recovered at startup. Available only until the first `write`, because the engine owns the entries from
   * then on.
   */
  readonly recovered: Recovered;
  /** Queues a write. `StorageEvents.durable` reports when it is on disk. Queued writes share one sync. */
  write(write: Write): void;
  /**
   * Clears the group's `untrusted` flag after a leader has repaired the data loss. Until this is durable, a restart
   * recovers the group as `untrusted` again.
   */
  markTrusted(): void;
  /** Starts writing a snapshot, either of the local state machine or one received from a peer. */
  beginSnapshot(meta: SnapshotMeta): Promise<SnapshotWriter>;
  /** The newest published snapshot, or null. */
  openSnapshot(): Promise<SnapshotReader | null>;
  /**
   * Allows the segments that hold entries up to this index to be deleted. A published snapshot must cover those
   * entries.
   */
  release(upTo: number): Promise<void>;
}

export interface Storage {
  readonly identity: StorageIdentity;
  /**
   * Says why acknowledged writes may be missing although the log itself may be valid, or is null. If peers can repair
   * the member, its groups are `untrusted`. Otherwise the first write accepts the loss, so the caller must raise the
   * revision before it.
   */
  readonly doubt: string | null;
  group(id: GroupId): GroupStorage;
  /** Bytes on disk, for status and metrics. */
  readonly bytes: number;
  /** Persists whether peers can repair this member. A later startup uses the value if it cannot read the membership. */
  recordRepairable(isRepairable: boolean): void;
  /** The latest commit hint. Null if none was stored, or the log has lost data since. */
  readonly commitHint: CommitHint | null;
  /** Sets `CommitHint.hasCaughtUp`. No commit hint is stored before the first call. */
  recordCaughtUp(hasCaughtUp: boolean): void;
  /**
   * Stores the commit index with the next tail hint, within a second or at `close`. All entries up to it must have been
   * passed to `write`.
   */
  recordCommit(commit: number, durableIndex: number): void;
  /** Makes a small durable write, to find out whether the disk responds. Never rejects. */
  probe(): Promise<void>;
  /**
   * Stops accepting writes, and resolves when the queued writes are durable or abandoned. On a full disk they are
   * retried once, and then snapshot commits that wait for the log are rejected so that their callers can finish. There
   * is no timeout if the disk hangs.
   */
  finish(): Promise<void>;
  /** Calls `finish` and releases the directory. No snapshot may still be open for reading or writing. */
  close(): Promise<void>;
}
