/**
 * The segments of the log as they are written: the one that takes batches, those before it, the spare behind it.
 *
 * One `write` at a time; it either makes a batch durable, or rejects. After a rejection with ENOSPC nothing has changed
 * and the same batch may be tried again, after any other the disk cannot be trusted.
 */

import type { Clock, Disk, DiskFile, GroupId, Logger, Random } from "../../environment.ts";
import type { Position } from "../consensus/engine.ts";
import { append } from "./append.ts";
import { BatchEncoder, commitRecordBytes } from "./batch.ts";
import { storageFailed } from "./errors.ts";
import { Preallocator, type PreallocatorEvents, zeroPieces } from "./preallocator.ts";
import { CheckpointFlag, type LogRecord, RecordType, ResetKind } from "./record.ts";
import { RecycledSegments, type ReusePolicy } from "./recycled-segments.ts";
import { encodeSegmentHeader, segmentHeaderBytes, segmentName, segmentSeed } from "./segment.ts";
import { setAside } from "./set-aside.ts";
import type { StorageIdentity } from "./storage.ts";
import type { TailHint } from "./tail.ts";

/** A segment made in a hurry (the first one, or while the disk was full) has this size: no long wait for zeros. */
const onDemandSegmentBytes = 4 * 1024 * 1024;
/** Each segment may be this much larger than the one before it, up to `segmentBytes`: a quiet member stays small. */
const growthFactor = 4;
/** With batches this large, zeroing ahead costs more than growing the file, so the spare is made slowly. */
const largeBatchBytes = 64 * 1024;

/** Where a group's log and state are at some point of the stream: what the head of a segment repeats. */
export interface Checkpoint {
  readonly last: Position;
  readonly state: Uint8Array | null;
  readonly untrusted: boolean;
}

/** One piece of work for the log. */
export interface LogItem {
  readonly group: GroupId;
  /** `StorageEvents.durable` tells it; null: nobody asks. */
  readonly number: number | null;
  readonly records: readonly LogRecord[];
  /** Of the records on disk. */
  readonly bytes: number;
  /** The highest index in the records. */
  readonly highest: number;
  /** How things stand behind this item. */
  readonly checkpoint: Checkpoint;
}

interface SealedSegment {
  readonly sequence: number;
  readonly path: string;
  readonly bytes: number;
  /** The highest index of each group in it. */
  readonly highest: ReadonlyMap<GroupId, number>;
}

interface ActiveSegment {
  readonly sequence: number;
  readonly path: string;
  readonly file: DiskFile;
  readonly seed: number;
  /** Bytes that were allocated ahead. */
  readonly capacity: number;
  /** Whether old records follow `offset`, instead of zeros. */
  readonly isRecycled: boolean;
  readonly highest: Map<GroupId, number>;
  /** Where the next batch goes. */
  offset: number;
}

/** What an earlier life left. */
export interface ChainStart {
  /** Oldest first; `end`: behind its last good batch. */
  readonly segments: readonly (SealedSegment & { readonly end: number })[];
  /** Segments outside the log, to delete. */
  readonly orphans: readonly string[];
  /** Segments outside the log, to set aside. */
  readonly unusable: readonly string[];
  /** Whether only zeros follow the last good batch. Anything else may be acknowledged data, and is never cut off. */
  readonly endsCleanly: boolean;
  /** The highest number of a segment, and of a batch, so far; the chain behind the last batch. */
  readonly sequence: number;
  readonly batch: number;
  readonly chain: number;
  readonly checkpoints: ReadonlyMap<GroupId, Checkpoint>;
  /** Groups whose log starts anew; the disk does not say so yet. */
  readonly resets: readonly GroupId[];
}

export interface ChainContext {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Where the segments are. */
  readonly directory: string;
  readonly identity: StorageIdentity;
  readonly segmentBytes: number;
  readonly segmentReuse: ReusePolicy;
}

export class SegmentChain {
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
  /** What the first new segment goes on from, until it is made. */
  #recoveredEnd: { sequence: number; offset: number; path: string } | null;
  #active: ActiveSegment | null = null;
  #sequence: number;
  #batch: number;
  #chain: number;
  #averageBatchBytes = 0;
  /** Settles when the last segment of the last life is cut to its end: it cannot be removed meanwhile. */
  #cleanup: Promise<void> = Promise.resolve();

  constructor(context: ChainContext, start: ChainStart, events: PreallocatorEvents) {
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

  /** How far the log is durable. */
  get tail(): TailHint {
    return { segment: this.#sequence, batch: this.#batch, chain: this.#chain };
  }

  /** Makes the items durable as one batch. Returns the milliseconds that the disk took for it. @throws DiskError */
  async write(items: readonly LogItem[], itemBytes: number): Promise<number> {
    // Without an await where there is room: the disk begins within the caller's call.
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

  /** Entries of the group up to this index are not needed any more: removes the segments that hold nothing else. */
  async release(group: GroupId, upTo: number): Promise<void> {
    const { disk, directory } = this.#context;
    this.#released.set(group, Math.max(upTo, this.#released.get(group) ?? 0));
    let removed = false;
    for (;;) {
      // If it fails, the write that it belongs to says so.
      await this.#cleanup.catch(() => undefined);
      // Another process may own the directory by now.
      if (this.#isClosed) return;
      const [oldest] = this.#sealed;
      // The newest segment stays: its head repeats the states that older ones held.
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

  /** After the last write: cuts off old records, which recovery would report as a torn batch. */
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

  /** The active segment while it has room; null: a new one is due. */
  #activeWithSpaceFor(bytes: number): ActiveSegment | null {
    const active = this.#active;
    if (active === null) return null;
    const end = active.offset + bytes;
    if (end <= active.capacity) return active;
    // Without a spare it is better to grow the file than to wait.
    const hasNext = this.#preallocator.isReady || this.#recycled.bytes > 0;
    return !hasNext && end <= 2 * this.#context.segmentBytes ? active : null;
  }

  /** Makes the next segment: header and first batch are durable before the file gets its name. */
  async #roll(): Promise<ActiveSegment> {
    const { disk, directory, segmentBytes, random, identity } = this.#context;
    const recycled = await this.#recycled.take();
    const spare = recycled ?? this.#preallocator.take();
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
    try {
      // One write: under load, each step would wait for a long event-loop iteration, and the disk would seem stalled.
      if (spare === null) await file.writeAndSync(zeroPieces(capacity), 0);
      await append(file, [encodeSegmentHeader(header), ...first.pieces], 0);
      await disk.rename(temporaryPath, path);
    } catch (error) {
      if (spare !== null && recycled === null) this.#preallocator.giveBack(spare);
      else {
        await file.close();
        await disk.remove(temporaryPath);
      }
      throw error;
    }
    try {
      await disk.syncDirectory(directory);
    } catch (error) {
      // The name is there, whether it stays is not known: unlike a write that did not fit this cannot be tried again.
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
      this.#cleanup = this.#cleanUpAfterRecovery();
      await this.#cleanup;
    } else {
      this.#sealed.push({ ...replaced, bytes: Math.max(replaced.capacity, replaced.offset) });
      this.#recycled.filled(this.#averageBatchBytes);
      await replaced.file.close();
    }
    this.#prepareSpare(capacity);
    return active;
  }

  #prepareSpare(lastBytes: number): void {
    this.#preallocator.prepare(Math.min(this.#context.segmentBytes, growthFactor * lastBytes));
  }

  /** Everything older segments say that is still true, apart from entries. */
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

  /** Runs after the first new segment is durable. Until then, the unusable segments are the only evidence of a loss. */
  async #cleanUpAfterRecovery(): Promise<void> {
    const { disk, directory } = this.#context;
    const { orphans, unusable, endsCleanly } = this.#leftovers;
    const last = this.#recoveredEnd;
    this.#recoveredEnd = null;
    for (const path of unusable) await setAside(this.#context, path);
    for (const path of orphans) await disk.remove(path);
    if (orphans.length > 0) await disk.syncDirectory(directory);
    if (last === null || !endsCleanly) return;
    const file = await disk.open(last.path, "write");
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
