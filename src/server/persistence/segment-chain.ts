/**
 * Manages the log's segments for writing: the active segment, the sealed ones before it, and the preallocated spare.
 *
 * Only one `write` may be in flight. It either makes a batch durable or rejects. After ENOSPC nothing has changed and
 * the batch may be retried. After any other error the disk cannot be trusted.
 */

import type { Clock, DiskFile, GroupId, Logger, Random } from "../../environment.ts";
import type { Position } from "../consensus/engine.ts";
import { append } from "./append.ts";
import { BatchEncoder, commitRecordBytes } from "./batch.ts";
import { storageFailed } from "./errors.ts";
import type { HeldFileDisk } from "./held-files.ts";
import { Preallocator, type PreallocatorEvents, zeroPieces } from "./preallocator.ts";
import { CheckpointFlag, type LogRecord, RecordType, ResetKind } from "./record.ts";
import { RecycledSegments, type ReusePolicy } from "./recycled-segments.ts";
import { encodeSegmentHeader, segmentHeaderBytes, segmentName, segmentSeed } from "./segment.ts";
import { setAside } from "./set-aside.ts";
import type { StorageIdentity } from "./storage.ts";
import type { TailHint } from "./tail.ts";

/**
 * Size of a segment that is created when no spare is ready (at first start, or after a full disk). It is small because
 * a write waits while it is zeroed.
 */
const onDemandSegmentBytes = 4 * 1024 * 1024;
/**
 * A new spare segment is this many times as large as the previous segment, up to `segmentBytes`. Segments thus start
 * small, so that an idle member uses little disk space.
 */
const growthFactor = 4;
/**
 * With batches this large, zero-filling in advance costs more than growing the file, so the spare segment is prepared
 * slowly.
 */
const largeBatchBytes = 64 * 1024;

/**
 * A group's last position, engine state and `untrusted` flag at one point in the log. Each segment starts with a
 * checkpoint of every group.
 */
export interface Checkpoint {
  readonly last: Position;
  readonly state: Uint8Array | null;
  readonly untrusted: boolean;
}

/** One group's write, queued for the log. */
export interface LogItem {
  readonly group: GroupId;
  /** The write number to report to `StorageEvents.durable`, or null for no report. */
  readonly number: number | null;
  readonly records: readonly LogRecord[];
  /** Size of the records on disk. */
  readonly bytes: number;
  /** The highest index in the records. */
  readonly highest: number;
  /** The group's checkpoint after this item. */
  readonly checkpoint: Checkpoint;
}

interface SealedSegment {
  readonly sequence: number;
  readonly path: string;
  readonly bytes: number;
  /** The highest index of each group in this segment. */
  readonly highest: ReadonlyMap<GroupId, number>;
}

interface ActiveSegment {
  readonly sequence: number;
  readonly path: string;
  readonly file: DiskFile;
  readonly seed: number;
  /** Preallocated size in bytes. */
  readonly capacity: number;
  /** True if the file is a reused segment, so that the bytes after `offset` are stale records instead of zeros. */
  readonly isRecycled: boolean;
  readonly highest: Map<GroupId, number>;
  /** Offset of the next batch. */
  offset: number;
}

/** The state of the log as recovered at startup. */
export interface ChainStart {
  /** Oldest first. `end` is the offset after the segment's last valid batch. */
  readonly segments: readonly (SealedSegment & { readonly end: number })[];
  /** Segment files that are not part of the recovered log and are to be deleted. */
  readonly orphans: readonly string[];
  /** Segment files that are not part of the recovered log and are to be renamed and kept (`set-aside.ts`). */
  readonly unusable: readonly string[];
  /**
   * Whether only zeros follow the last valid batch. Any other bytes may be acknowledged data, and are never truncated.
   */
  readonly endsCleanly: boolean;
  /** The highest segment number and batch number used so far, and the chain hash after the last batch. */
  readonly sequence: number;
  readonly batch: number;
  readonly chain: number;
  readonly checkpoints: ReadonlyMap<GroupId, Checkpoint>;
  /** Groups whose log was reset by recovery. The resets must still be recorded on disk. */
  readonly resets: readonly GroupId[];
}

export interface ChainContext {
  readonly disk: HeldFileDisk;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** The directory that contains the segments. */
  readonly directory: string;
  readonly identity: StorageIdentity;
  readonly segmentBytes: number;
  readonly segmentReuse: ReusePolicy;
}

export interface ChainEvents extends PreallocatorEvents {
  /** Records a new segment in the tail hint. Nothing else is written or truncated until it resolves. */
  rolled(): Promise<void>;
}

export class SegmentChain {
  readonly #events: ChainEvents;
  readonly #context: ChainContext;
  readonly #preallocator: Preallocator;
  readonly #recycled: RecycledSegments;
  #isFull = false;
  #isClosed = false;
  readonly #encoder: BatchEncoder = new BatchEncoder();
  readonly #sealed: SealedSegment[];
  readonly #checkpoints: Map<GroupId, Checkpoint>;
  readonly #released = new Map<GroupId, number>();
  #resets: readonly GroupId[];
  readonly #leftovers: Pick<ChainStart, "orphans" | "unusable" | "endsCleanly">;
  /** The end of the recovered log, which the first new segment continues from. Null once that segment exists. */
  #recoveredEnd: { sequence: number; offset: number; path: string } | null;
  #active: ActiveSegment | null = null;
  #sequence: number;
  #batch: number;
  #chain: number;
  #averageBatchBytes = 0;
  /** Settles when the last recovered segment has been truncated. The segment must not be deleted before then. */
  #cleanup: Promise<void> = Promise.resolve();

  constructor(context: ChainContext, start: ChainStart, events: ChainEvents) {
    this.#events = events;
    this.#context = context;
    this.#sealed = start.segments.map(({ sequence, path, bytes, highest }) => ({ sequence, path, bytes, highest }));
    const last = start.segments.at(-1);
    this.#recoveredEnd = last === undefined ? null : { sequence: last.sequence, offset: last.end, path: last.path };
    this.#leftovers = { orphans: start.orphans, unusable: start.unusable, endsCleanly: start.endsCleanly };
    this.#resets = start.resets;
    this.#sequence = start.sequence;
    this.#batch = start.batch;
    this.#chain = start.chain;
    this.#checkpoints = new Map(start.checkpoints);
    const usage = (): number => {
      if (this.#active === null) return 1;
      return this.#averageBatchBytes >= largeBatchBytes ? 0 : this.#active.offset / this.#active.capacity;
    };
    const failed = (error: unknown): void => events.failed(error);
    const full = (isFull: boolean): void => {
      this.#isFull = isFull;
      if (isFull) this.freeSpace();
      events.full(isFull);
    };
    this.#recycled = new RecycledSegments(context, failed);
    this.#preallocator = new Preallocator(context.disk, context.clock, context.directory, usage, { full, failed });
    this.#prepareSpare(onDemandSegmentBytes);
  }

  /** Bytes of all segments on disk. */
  get bytes(): number {
    const active = this.#active === null ? 0 : Math.max(this.#active.capacity, this.#active.offset);
    return this.#sealed.reduce(
      (sum, { bytes }) => sum + bytes,
      active + this.#preallocator.bytes + this.#recycled.bytes,
    );
  }

  /** Returns the position of the last durable batch. If `isClosed`, the segment's size allows for `trim`. */
  tail(isClosed: boolean): TailHint {
    const active = this.#active;
    let segmentBytes = this.#sealed.find(({ sequence }) => sequence === this.#sequence)?.bytes ?? 0;
    if (active !== null) segmentBytes = isClosed && active.isRecycled ? active.offset : active.capacity;
    return { segment: this.#sequence, batch: this.#batch, chain: this.#chain, segmentBytes, isClosed };
  }

  /**
   * Writes the items as one durable batch, and returns the duration of the disk write in milliseconds.
   * @throws DiskError
   */
  async write(items: readonly LogItem[], itemBytes: number): Promise<number> {
    // If the active segment has space, nothing is awaited here, so the disk write starts synchronously.
    const active = this.#activeWithSpaceFor(itemBytes + commitRecordBytes) ?? (await this.#roll());
    this.#encoder.begin(active.seed, active.offset, this.#batch + 1);
    for (const item of items) for (const record of item.records) this.#encoder.add(record);
    const encoded = this.#encoder.finish(this.#chain);
    const { clock } = this.#context;
    const startedAt = clock.now();
    await append(active.file, encoded.pieces, active.offset);
    const tookMs = clock.now() - startedAt;
    active.offset += encoded.bytes;
    this.#averageBatchBytes += (encoded.bytes - this.#averageBatchBytes) / 16;
    this.#batch++;
    this.#chain = encoded.chain;
    for (const { group, checkpoint, highest } of items) {
      this.#checkpoints.set(group, checkpoint);
      active.highest.set(group, Math.max(highest, active.highest.get(group) ?? 0));
    }
    return tookMs;
  }

  /**
   * Releases the group's entries up to `upTo`, then deletes or recycles the oldest segments that hold only released
   * entries.
   */
  async release(group: GroupId, upTo: number): Promise<void> {
    const { disk, directory } = this.#context;
    this.#released.set(group, Math.max(upTo, this.#released.get(group) ?? 0));
    let removed = false;
    for (;;) {
      // A cleanup failure is reported by the write that started the cleanup.
      await this.#cleanup.catch(() => undefined);
      // Stop if the log has been closed, because another process may own the directory by now.
      if (this.#isClosed) return;
      const [oldest] = this.#sealed;
      // Keep the newest segment, because its checkpoints hold the engine states from older segments.
      if (oldest === undefined || (this.#active === null && this.#sealed.length === 1)) break;
      if (![...oldest.highest].every(([id, index]) => index <= (this.#released.get(id) ?? 0))) break;
      this.#sealed.shift();
      const isReusable = !this.#isFull && oldest.bytes >= this.#context.segmentBytes;
      if (isReusable && (await this.#recycled.keep(oldest))) continue;
      removed = true;
      await disk.remove(oldest.path);
    }
    if (removed) await disk.syncDirectory(directory);
  }

  /** Starts to delete the segments that were kept for reuse. */
  freeSpace(): void {
    void this.#recycled.clear();
  }

  /**
   * If the active segment is a recycled one, truncates its stale records, which recovery would otherwise report as a
   * torn batch. Call this after the last write.
   */
  async trim(): Promise<void> {
    if (this.#active?.isRecycled !== true) return;
    await this.#active.file.truncate(this.#active.offset);
    await this.#active.file.sync();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#preallocator.close();
    await this.#recycled.clear();
    await this.#active?.file.close();
    this.#active = null;
  }

  /**
   * Returns the active segment if `bytes` more fit, or null if a new segment is needed. While no next segment is ready,
   * the active one may grow to twice `segmentBytes`.
   */
  #activeWithSpaceFor(bytes: number): ActiveSegment | null {
    const active = this.#active;
    if (active === null) return null;
    const end = active.offset + bytes;
    if (end <= active.capacity) return active;
    // Without a spare it is better to grow the file than to wait.
    const hasNext = this.#preallocator.isReady || this.#recycled.bytes > 0;
    return !hasNext && end <= 2 * this.#context.segmentBytes ? active : null;
  }

  /**
   * Starts the next segment. Its header and first batch are durable before the file is renamed to its final name. If
   * another program holds the prepared file, a new one is used, so that writes do not wait.
   */
  async #roll(usesNewFile = false): Promise<ActiveSegment> {
    const { disk, directory, segmentBytes, random, identity } = this.#context;
    const recycled = usesNewFile ? null : await this.#recycled.take();
    const spare = usesNewFile ? null : (recycled ?? this.#preallocator.take());
    const temporaryPath = spare?.path ?? `${directory}/hasty.new`;
    const capacity = spare?.bytes ?? Math.min(segmentBytes, onDemandSegmentBytes);
    const file = spare?.file ?? (await disk.open(temporaryPath, "write"));
    const before = this.#active ?? this.#recoveredEnd;
    const header = {
      sequence: this.#sequence + 1,
      clusterId: identity.clusterId,
      memberId: identity.memberId,
      previousSequence: before?.sequence ?? 0,
      previousEnd: before?.offset ?? 0,
      firstBatch: this.#batch + 1,
      previousChain: this.#chain,
      nonce: random.uint32(),
    };
    const seed = segmentSeed(header);
    this.#encoder.begin(seed, segmentHeaderBytes, header.firstBatch);
    for (const record of this.#checkpointRecords()) this.#encoder.add(record);
    const first = this.#encoder.finish(this.#chain);
    const path = `${directory}/${segmentName(header.sequence)}`;
    const abandon = async (): Promise<void> => {
      if (spare !== null && recycled === null) return this.#preallocator.giveBack(spare);
      await file.close();
      await disk.remove(temporaryPath);
    };
    let isRenamed = true;
    try {
      // Zero-fill in a single write. Under load, each separate write would wait for a long event-loop iteration, and
      // the disk would appear stalled.
      if (spare === null) await file.writeAndSync(zeroPieces(capacity), 0);
      await append(file, [encodeSegmentHeader(header), ...first.pieces], 0);
      if (spare === null) await disk.rename(temporaryPath, path);
      else isRenamed = await disk.tryRename(temporaryPath, path);
    } catch (error) {
      await abandon();
      throw error;
    }
    if (!isRenamed) {
      await abandon();
      return await this.#roll(true);
    }
    try {
      await disk.syncDirectory(directory);
    } catch (error) {
      // The rename may or may not be durable. Unlike a write that ran out of space, this cannot be retried.
      await file.close();
      throw storageFailed(`cannot sync the new segment ${path} to disk`, error);
    }
    const offset = segmentHeaderBytes + first.bytes;
    const replaced = this.#active;
    const active = {
      sequence: header.sequence,
      path,
      file,
      seed,
      capacity,
      isRecycled: recycled !== null,
      highest: new Map<GroupId, number>(),
      offset,
    };
    this.#active = active;
    this.#sequence = header.sequence;
    this.#batch++;
    this.#chain = first.chain;
    this.#resets = [];
    if (replaced === null) {
      this.#cleanup = this.#events.rolled().then(() => this.#cleanUpAfterRecovery());
      await this.#cleanup;
      // The start has succeeded, so a held file no longer fails it.
      disk.liftLimit();
    } else {
      this.#sealed.push({ ...replaced, bytes: Math.max(replaced.capacity, replaced.offset) });
      this.#recycled.filled(this.#averageBatchBytes);
      await replaced.file.close();
      await this.#events.rolled();
    }
    this.#prepareSpare(capacity);
    return active;
  }

  #prepareSpare(lastBytes: number): void {
    this.#preallocator.prepare(Math.min(this.#context.segmentBytes, growthFactor * lastBytes));
  }

  /** Returns the records of a new segment's first batch: a checkpoint for every group, and any pending resets. */
  #checkpointRecords(): LogRecord[] {
    const records: LogRecord[] = [];
    const empty = new Uint8Array(0);
    for (const [group, { last, state, untrusted }] of this.#checkpoints) {
      const { index, epoch } = last;
      if (this.#resets.includes(group)) {
        records.push({ type: RecordType.snapshot, kind: ResetKind.drop, group, index, epoch, data: empty });
      }
      const kind = (state === null ? 0 : CheckpointFlag.hasState) | (untrusted ? CheckpointFlag.untrusted : 0);
      records.push({ type: RecordType.checkpoint, kind, group, index, epoch, data: state ?? empty });
    }
    return records;
  }

  /**
   * Sets aside unusable segments, deletes orphans, and truncates the last recovered segment if only zeros follow its
   * last batch. Runs only after the first new segment is durable, because until then the unusable segments are the only
   * evidence of a loss.
   */
  async #cleanUpAfterRecovery(): Promise<void> {
    const { disk, directory } = this.#context;
    const { orphans, unusable, endsCleanly } = this.#leftovers;
    const last = this.#recoveredEnd;
    this.#recoveredEnd = null;
    for (const path of unusable) await setAside(this.#context, path);
    for (const path of orphans) await disk.remove(path);
    if (orphans.length > 0) await disk.syncDirectory(directory);
    if (last === null || !endsCleanly) return;
    const file = await disk.tryOpen(last.path, "write");
    if (file === null) return;
    try {
      await file.truncate(last.offset);
      await file.sync();
    } finally {
      await file.close();
    }
    const sealed = this.#sealed.pop();
    if (sealed !== undefined) this.#sealed.push({ ...sealed, bytes: last.offset });
  }
}
