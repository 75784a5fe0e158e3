/** Replays a chain of segments to rebuild each group's log. */

import type { Disk, GroupId } from "../../environment.ts";
import { unreachable } from "../../errors.ts";
import type { Entry, EntryKind, Position, SnapshotMeta } from "../consensus/engine.ts";
import { corrupt, repairAdvice } from "./errors.ts";
import { GroupLog } from "./group-log.ts";
import { CheckpointFlag, type DecodedRecord, RecordType, ResetKind } from "./record.ts";
import type { LogEnd } from "./recovery-policy.ts";
import { logEnd } from "./recovery-policy.ts";
import { inspectRest, scanBatches } from "./scan.ts";
import { type SegmentHeader, segmentHeaderBytes, segmentSeed } from "./segment.ts";
import { createSlabs } from "./slab.ts";
import { readWhole } from "./whole-file.ts";

/** A larger file cannot be a valid segment, and is not read into memory. */
export const maxSegmentFileBytes: number = 1024 * 1024 * 1024;

export interface SegmentFile {
  readonly sequence: number;
  readonly path: string;
  readonly size: number;
  /** Null if the header is damaged, or names another cluster, member or sequence number. */
  readonly header: SegmentHeader | null;
}

/** One group's log, rebuilt from its records. Data is retained only for the entries after the snapshot. */
export class GroupReplay {
  readonly log: GroupLog;
  readonly entries: Entry[] = [];
  state: Uint8Array | null = null;
  /** True if the records show a data loss that has not been repaired. */
  markedUntrusted = false;
  readonly #snapshotIndex: number;
  readonly #copyData: (data: Uint8Array) => Uint8Array;

  constructor(before: Position, snapshotIndex: number, copyData: (data: Uint8Array) => Uint8Array) {
    this.log = new GroupLog(before);
    this.#snapshotIndex = snapshotIndex;
    this.#copyData = copyData;
  }

  /** Returns the reason why the record cannot follow those applied so far, or null if it can. */
  validate({ type, index }: DecodedRecord): string | null {
    const last = this.log.lastIndex;
    if (type === RecordType.entry && index !== last + 1) return `entry ${index} does not follow entry ${last}`;
    if (type === RecordType.truncate && index === 0) return "it truncates the log from index 0";
    if (type === RecordType.checkpoint && index !== last) {
      return `a checkpoint is at index ${index}, and the log ends at ${last}`;
    }
    return null;
  }

  apply(record: DecodedRecord): void {
    const { type, kind, index, epoch, data } = record;
    switch (type) {
      case RecordType.entry:
        this.log.append({ index, epoch });
        // The snapshot already covers this entry.
        if (index <= this.#snapshotIndex) return;
        this.entries.push({ index, epoch, kind: kind as EntryKind, data: this.#copyData(data) });
        return;
      case RecordType.truncate:
        this.log.truncate(index);
        while ((this.entries.at(-1)?.index ?? 0) >= index) this.entries.pop();
        return;
      case RecordType.snapshot:
        if (kind === ResetKind.keep) return;
        this.log.reset({ index, epoch });
        this.entries.length = 0;
        return;
      case RecordType.state:
        this.state = this.#copyData(data);
        return;
      case RecordType.checkpoint:
        this.state = (kind & CheckpointFlag.hasState) === 0 ? null : this.#copyData(data);
        this.markedUntrusted = (kind & CheckpointFlag.untrusted) !== 0;
        return;
      case RecordType.trust:
        this.markedUntrusted = kind === 1;
        return;
      case RecordType.commit:
        return;
      default:
        unreachable(type, "record type");
    }
  }
}

export interface ReplayedSegment {
  readonly sequence: number;
  readonly path: string;
  readonly size: number;
  /** `lastBatch` and `end` are the start and end offsets of the last valid batch. */
  readonly lastBatch: number;
  readonly end: number;
  /** The highest index of each group in this segment. */
  readonly highest: ReadonlyMap<GroupId, number>;
}

export interface Replay {
  readonly groups: ReadonlyMap<GroupId, GroupReplay>;
  readonly end: LogEnd;
  /** Index in the chain of the segment at which replay stopped. */
  readonly stoppedAt: number;
  /** The segments that were replayed, oldest first. The log ends in the last one. */
  readonly segments: readonly ReplayedSegment[];
  /** The number of the last batch and the chain hash after it. Both are 0 if there is no batch. */
  readonly batch: number;
  readonly chain: number;
  /** The chain hash after batch `hintBatch`, or null if that batch was not found. */
  readonly chainAtHint: number | null;
  /** Human-readable location of the damage or torn write; empty if there is none. */
  readonly where: string;
}

export interface ReplayOptions {
  readonly disk: Disk;
  readonly chain: readonly SegmentFile[];
  /** Index in the chain of the first segment to read. */
  readonly from: number;
  readonly snapshots: ReadonlyMap<GroupId, SnapshotMeta>;
  /** Number of the batch whose chain hash is returned as `chainAtHint`. */
  readonly hintBatch: number;
}

/**
 * Replays the chain up to its end or the first damage.
 * @throws QuorateError DATA_CORRUPT if a record has valid checksums but cannot follow the earlier ones
 */
export async function replay(options: ReplayOptions): Promise<Replay> {
  const { disk, chain, snapshots, hintBatch } = options;
  const groups = new Map<GroupId, GroupReplay>();
  const segments: ReplayedSegment[] = [];
  const copyData = createSlabs();
  let buffer: Buffer | undefined;
  let tail = { batch: 0, chain: 0 };
  let chainAtHint: number | null = null;
  const stop = (end: LogEnd, stoppedAt: number, where: string): Replay => {
    return { groups, end, stoppedAt, segments, ...tail, chainAtHint, where };
  };

  for (let at = options.from; at < chain.length; at++) {
    const file = chain[at];
    if (file === undefined) break;
    const next = chain[at + 1];
    const { header } = file;
    if (header === null) return stop("damaged", at, `the header of ${file.path}`);
    if (file.size > maxSegmentFileBytes) return stop("damaged", at, `the size of ${file.path}: ${file.size} bytes`);
    buffer = await readWhole(disk, file.path, maxSegmentFileBytes, buffer);
    const bytes = buffer.subarray(0, file.size);
    const seed = segmentSeed(header);
    const highest = new Map<GroupId, number>();
    const limit = next?.header ? Math.min(next.header.previousEnd, bytes.length) : bytes.length;
    const start = {
      segmentSeed: seed,
      offset: segmentHeaderBytes,
      batch: header.firstBatch,
      chain: header.previousChain,
    };
    let lastBatch = segmentHeaderBytes;
    const scanned = scanBatches(bytes, limit, start, (records, batch, chainHash, offset) => {
      lastBatch = offset;
      if (batch === hintBatch) chainAtHint = chainHash;
      for (const record of records) {
        let group = groups.get(record.group);
        if (group === undefined) {
          // If earlier segments were deleted, a checkpoint supplies the starting position. Otherwise the log starts at
          // index 1.
          const before = record.type === RecordType.checkpoint ? record : { index: 0, epoch: 0 };
          group = new GroupReplay(before, snapshots.get(record.group)?.index ?? 0, copyData);
          groups.set(record.group, group);
        }
        const problem = group.validate(record);
        if (problem !== null) {
          throw corrupt(
            `the batch at byte ${offset} of ${file.path} has valid checksums, but ${problem}. Nothing was changed. ${repairAdvice}`,
          );
        }
        group.apply(record);
        highest.set(record.group, Math.max(highest.get(record.group) ?? 0, record.index));
      }
    });
    const { sequence, path, size } = file;
    segments.push({ sequence, path, size, lastBatch, end: scanned.end, highest });
    tail = { batch: scanned.batch, chain: scanned.chain };
    const joined =
      next?.header?.previousSequence === file.sequence &&
      next.header.previousEnd === scanned.end &&
      next.header.previousChain === scanned.chain;
    if (joined) continue;
    const rest = inspectRest(bytes, scanned.end, bytes.length, seed, scanned.batch + 1);
    const end = logEnd({ newest: next === undefined, header: true, ...rest });
    return stop(end, at, end === "clean" ? "" : `${file.path} at byte ${scanned.end}`);
  }
  return stop("clean", chain.length - 1, "");
}
