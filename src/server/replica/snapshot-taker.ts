/**
 * Writes the replica's own snapshots. When the log has grown enough since the last snapshot, the keyspace is frozen
 * (O(1)) and serialized in slices, one per disk write, while commands continue to be applied.
 */

import type { Clock, Logger } from "../../environment.ts";
import { isError, QuorateError } from "../../errors.ts";
import type { SnapshotMeta } from "../consensus/engine.ts";
import type { SnapshotWriter } from "../persistence/storage.ts";
import type { KeyspaceImage } from "../state-machine/keyspace.ts";
import type { SnapshotTarget } from "./timed-snapshots.ts";

/** Bytes serialized and written at a time. */
const SNAPSHOT_CHUNK_BYTES: number = 128 << 10;

/**
 * Error codes after which a snapshot is retried, with the delay for each. If the frozen keyspace was released because
 * it retained too much history (`IMAGE_OVERTAKEN`), the retry is immediate. If the disk is full, it waits.
 */
const RETRY_DELAYS_MS: ReadonlyMap<string, number> = new Map([
  ["IMAGE_OVERTAKEN", 0],
  ["DISK_FULL", 10_000],
]);

/** A deferred snapshot becomes due when the log is this many times the size of the state. */
const MAX_LOG_TO_STATE_RATIO = 8;
/** A deferred snapshot becomes due when a restart would have to replay this many changes. */
const MAX_DEFERRED_CHANGES = 200_000;

export interface LogUsage {
  /** Bytes of live data and history, which is about the size of a snapshot. */
  readonly stateBytes: number;
  /** Keys written or deleted since the member started. */
  readonly changes: number;
  /** Total size of the applied entries that are still in memory. */
  readonly heldBytes: number;
}

export interface SnapshotPolicy {
  /** A snapshot is due after this many entries have been applied since the last one. */
  readonly entries: number;
  /**
   * A snapshot is due after this many bytes of entries have been applied, or the size of the last snapshot if that is
   * larger.
   */
  readonly bytes: number;
  /**
   * Maximum log size up to which a snapshot may be deferred if the values are large. See `#deferIfCheap`. Default: 0.
   */
  readonly deferredBytes?: number;
}

export class SnapshotTaker {
  #entriesSinceSnapshot = 0;
  #bytesSinceSnapshot = 0;
  #lastSnapshotBytes = 0;
  /** The value of `LogUsage.changes` at the last snapshot. */
  #changesBefore = 0;
  /** The value of `#bytesSinceSnapshot` at which to check the log usage again for a deferred snapshot. */
  #deferredUntil = 0;
  readonly #usage: (() => LogUsage) | undefined;
  /** The time at which to retry an aborted snapshot, or Infinity if there is none. */
  #retryAt = Number.POSITIVE_INFINITY;
  #taking: Promise<void> | null = null;
  #stopped = false;
  readonly #clock: Clock;
  readonly #storage: SnapshotTarget;
  readonly #policy: SnapshotPolicy;
  readonly #logger: Logger;
  readonly #taken: (meta: SnapshotMeta, bytes: number, compactRevision: number) => void;
  readonly #postponed: ((error: unknown) => void) | undefined;
  readonly #failed: (error: Error) => void;

  constructor(options: {
    clock: Clock;
    storage: SnapshotTarget;
    policy: SnapshotPolicy;
    usage?: () => LogUsage;
    logger: Logger;
    taken: (meta: SnapshotMeta, bytes: number, compactRevision: number) => void;
    /** Called when a snapshot was aborted and its retry has to wait. */
    postponed?: (error: unknown) => void;
    failed: (error: Error) => void;
  }) {
    this.#clock = options.clock;
    this.#storage = options.storage;
    this.#policy = options.policy;
    this.#usage = options.usage;
    this.#logger = options.logger;
    this.#taken = options.taken;
    this.#postponed = options.postponed;
    this.#failed = options.failed;
  }

  get busy(): boolean {
    return this.#taking !== null;
  }

  /** True unless a snapshot is being taken or an aborted one is waiting for its retry. */
  get isReady(): boolean {
    return !this.busy && (this.#retryAt === Number.POSITIVE_INFINITY || this.#clock.now() >= this.#retryAt);
  }

  applied(entries: number, bytes: number): void {
    this.#entriesSinceSnapshot += entries;
    this.#bytesSinceSnapshot += bytes;
    this.#deferIfCheap(this.#bytesSinceSnapshot - bytes);
  }

  get due(): boolean {
    const { entries, bytes } = this.#policy;
    if (this.#clock.now() >= this.#retryAt) return true;
    return (
      this.#entriesSinceSnapshot >= entries ||
      this.#bytesSinceSnapshot >= Math.max(bytes, this.#lastSnapshotBytes, this.#deferredUntil)
    );
  }

  /**
   * Defers a snapshot that has become due by size, as long as the log is quick to replay and is not held in memory. A
   * snapshot includes the history, so taking one whenever the log grows by the size of the state would write every
   * value twice.
   * @param before the size of the log without the latest entries
   */
  #deferIfCheap(before: number): void {
    const { bytes, deferredBytes = 0 } = this.#policy;
    const threshold = Math.max(bytes, this.#lastSnapshotBytes);
    const limit = Math.max(threshold, this.#deferredUntil);
    if (this.#usage === undefined || before >= limit || this.#bytesSinceSnapshot < limit) return;
    const { stateBytes, changes, heldBytes } = this.#usage();
    if (heldBytes >= threshold || changes - this.#changesBefore >= MAX_DEFERRED_CHANGES) return;
    this.#deferredUntil = Math.min(
      this.#bytesSinceSnapshot + bytes / 4,
      deferredBytes,
      MAX_LOG_TO_STATE_RATIO * stateBytes,
    );
  }

  /** Restarts the counts towards the next snapshot. Called when a snapshot is started or installed. */
  reset(): void {
    this.#entriesSinceSnapshot = 0;
    this.#bytesSinceSnapshot = 0;
    this.#deferredUntil = 0;
    this.#changesBefore = this.#usage?.().changes ?? 0;
    this.#retryAt = Number.POSITIVE_INFINITY;
  }

  /**
   * Starts writing a snapshot of `image`, the state right after the entry at `meta`. If a snapshot is already being
   * taken or `stop` was called, only releases `image`.
   */
  take(meta: SnapshotMeta, image: KeyspaceImage): void {
    if (this.#taking !== null || this.#stopped) return image.release();
    this.reset();
    // No closure may refer to the image: it would keep compacted records in memory, uncounted, during a slow commit.
    this.#taking = this.#commit(meta, image.compactRevision, this.#write(meta, image))
      .catch((error: unknown) => this.#handleFailure(meta, error))
      .finally(() => {
        this.#taking = null;
      });
  }

  async #write(meta: SnapshotMeta, image: KeyspaceImage): Promise<SnapshotWriter> {
    let writer: SnapshotWriter | undefined;
    try {
      writer = await this.#storage.beginSnapshot(meta);
      for (const chunk of image.chunks(SNAPSHOT_CHUNK_BYTES)) {
        if (this.#stopped) break;
        await writer.write(chunk);
      }
      return writer;
    } catch (error) {
      await writer?.abort();
      throw error;
    } finally {
      image.release();
    }
  }

  async #commit(meta: SnapshotMeta, compactRevision: number, written: Promise<SnapshotWriter>): Promise<void> {
    const writer = await written;
    if (this.#stopped) return await writer.abort();
    const bytes = writer.offset;
    await writer.commit();
    this.#lastSnapshotBytes = bytes;
    this.#logger.info(
      { index: meta.index, epoch: meta.epoch, bytes },
      `wrote snapshot at index ${meta.index}, ${bytes} bytes`,
    );
    this.#taken(meta, bytes, compactRevision);
  }

  /**
   * Schedules a retry after a temporary error, and reports any other error. The log keeps the entries that the snapshot
   * would have covered.
   */
  #handleFailure(meta: SnapshotMeta, error: unknown): void {
    const pauseMs = error instanceof QuorateError ? (RETRY_DELAYS_MS.get(error.code) ?? null) : null;
    if (pauseMs === null) return this.#failed(isError(error) ? error : new Error(String(error)));
    this.#retryAt = this.#clock.now() + pauseMs;
    this.#logger.warn({ index: meta.index }, `aborted the snapshot at index ${meta.index}: ${String(error)}`);
    if (pauseMs > 0) this.#postponed?.(error);
  }

  /** Aborts the snapshot in progress and waits for its cleanup. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#taking;
  }
}
