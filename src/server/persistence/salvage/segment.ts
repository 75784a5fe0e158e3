/** Reads every record of a segment that still verifies, including those after damage. */
import { commitRecordBytes } from "../batch.ts";
import { decodeRecord, type LogRecord, RecordType, recordHeaderBytes } from "../record.ts";
import { NEAR_BATCHES } from "../scan.ts";
import { type SegmentHeader, segmentHeaderBytes, segmentSeed } from "../segment.ts";
import { recoverSegmentSeed } from "./seed.ts";

/** A record with a valid header. `data` is a view of the file, and is damaged unless `isIntact`. */
export interface SalvagedRecord extends LogRecord {
  readonly is: "record";
  readonly offset: number;
  readonly end: number;
  readonly isIntact: boolean;
}

/** Bytes without a valid record header. `bytes` is infinite if the rest of the segment is lost. */
export interface LostRange {
  readonly is: "lost";
  readonly offset: number;
  readonly bytes: number;
}

export type SegmentPart = SalvagedRecord | LostRange;

/**
 * Returns a segment's parts in order. If a crash may have torn the last batch, the result stops before that batch's
 * first bad record, and the rest is not reported as lost.
 * @param header the segment's header, or null if it is damaged
 * @param durableBatch the highest batch number known to be durable when the segment was last written, or 0
 */
export function salvageSegment(bytes: Buffer, header: SegmentHeader | null, durableBatch: number): SegmentPart[] {
  const seed = header === null ? recoverSegmentSeed(bytes) : segmentSeed(header);
  if (seed === null) return [{ is: "lost", offset: 0, bytes: Number.POSITIVE_INFINITY }];
  const parts: SegmentPart[] = [];
  let batch = header?.firstBatch ?? 0;
  let committedBatch = batch - 1;
  let end = segmentHeaderBytes;
  for (let at = end; at + recordHeaderBytes <= bytes.length;) {
    const found = decodeRecord(bytes, at, bytes.length, seed);
    const ahead = found.type === "nothing" ? 0 : (found.record.batch - (batch % 0x10000) + 0x10000) % 0x10000;
    if (found.type === "nothing" || (found.type === "data damaged" && ahead >= NEAR_BATCHES)) {
      at += 8;
      continue;
    }
    if (at > end) parts.push({ is: "lost", offset: end, bytes: at - end });
    const { record } = found;
    const data = bytes.subarray(at + recordHeaderBytes, at + recordHeaderBytes + bytes.readUInt32LE(at + 8));
    parts.push({ ...record, is: "record", offset: at, data, isIntact: found.type === "record" });
    batch = record.type === RecordType.commit ? record.index : batch + ahead;
    if (record.type === RecordType.commit) committedBatch = batch;
    end = record.end;
    at = end;
  }

  if (committedBatch < durableBatch) {
    const lacksOnlyCommit = batch === durableBatch && endsWithCommitRecord(bytes, end);
    return [
      ...parts,
      { is: "lost", offset: end, bytes: lacksOnlyCommit ? commitRecordBytes : Number.POSITIVE_INFINITY },
    ];
  }
  if (batch <= durableBatch) return parts;
  const lastBatchStart = startOfBatch(parts, batch);
  const torn = parts.findIndex((part, at) => at >= lastBatchStart && (part.is === "lost" || !part.isIntact));
  return torn < 0 ? parts : parts.slice(0, torn);
}

/**
 * Returns the index of the first part after the previous batch's commit record. If that record is lost, the damage is
 * not a torn write, and `parts.length` is returned.
 */
function startOfBatch(parts: readonly SegmentPart[], batch: number): number {
  const previous = parts.findLastIndex(
    (part) => part.is === "record" && part.type === RecordType.commit && part.index === batch - 1,
  );
  return previous < 0 ? parts.length : previous + 1;
}

/** Returns true if the non-zero bytes from `offset` appear to end after the length of one commit record. */
function endsWithCommitRecord(bytes: Buffer, offset: number): boolean {
  const end = offset + commitRecordBytes;
  const isUsed = (byte: number): boolean => byte !== 0;
  return bytes.subarray(end - 8, end).some(isUsed) && !bytes.subarray(end, end + recordHeaderBytes).some(isUsed);
}
