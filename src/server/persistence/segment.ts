/**
 * A segment is one file of the log. It holds a header, a first batch with a checkpoint of every group, and further
 * batches.
 *
 *     0       8    12     16    24        32       40        48        56           64           68      72
 *     | magic | hc | form | seq | cluster | member | prevSeq | prevEnd | firstBatch | prev chain | nonce | first batch ...
 *
 * The header records where the log ends in the previous segment. Anything after that offset, such as a torn batch or
 * data abandoned after damage, is not part of the log. The header and first batch are durable before the file gets its
 * final name, so an invalid header always means damage, never a torn write. `hc` is the header checksum.
 */
import type { ClusterId, MemberId } from "../../environment.ts";
import { checksum, mix } from "./checksum.ts";
import { readNumber, writeNumber } from "./record.ts";

const magic = "QUORLOG1";
const formatVersion = 1;
export const segmentHeaderBytes = 72;

export interface SegmentHeader {
  /** Increases from 1. Also appears in the file name. */
  readonly sequence: number;
  readonly clusterId: ClusterId;
  readonly memberId: MemberId;
  /** Sequence number of the previous segment, or 0 if there is none. */
  readonly previousSequence: number;
  /** Offset at which the log ends in the previous segment. */
  readonly previousEnd: number;
  /** Number of the first batch in this segment. */
  readonly firstBatch: number;
  /** The chain hash after the last batch of the previous segment. */
  readonly previousChain: number;
  /** Random for each segment, so that records from an earlier use of the file fail verification. */
  readonly nonce: number;
}

export function encodeSegmentHeader(header: SegmentHeader): Buffer {
  const bytes = Buffer.alloc(segmentHeaderBytes);
  bytes.write(magic, 0, "latin1");
  bytes.writeUInt32LE(formatVersion, 12);
  writeNumber(bytes, header.sequence, 16);
  bytes.writeBigUInt64LE(header.clusterId, 24);
  bytes.writeBigUInt64LE(header.memberId, 32);
  writeNumber(bytes, header.previousSequence, 40);
  writeNumber(bytes, header.previousEnd, 48);
  writeNumber(bytes, header.firstBatch, 56);
  bytes.writeUInt32LE(header.previousChain, 64);
  bytes.writeUInt32LE(header.nonce, 68);
  bytes.writeUInt32LE(checksum(bytes.subarray(12), 0), 8);
  return bytes;
}

/** Returns null if the header is damaged or has an unknown format. */
export function decodeSegmentHeader(bytes: Buffer): SegmentHeader | null {
  if (bytes.length < segmentHeaderBytes || bytes.toString("latin1", 0, 8) !== magic) return null;
  if (checksum(bytes.subarray(12, segmentHeaderBytes), 0) !== bytes.readUInt32LE(8)) return null;
  if (bytes.readUInt32LE(12) !== formatVersion) return null;
  const sequence = readNumber(bytes, 16);
  const previousSequence = readNumber(bytes, 40);
  const previousEnd = readNumber(bytes, 48);
  const firstBatch = readNumber(bytes, 56);
  if (sequence === null || previousSequence === null || previousEnd === null || firstBatch === null) return null;
  // Recovery follows `previousSequence` from segment to segment, so these links must not form a cycle.
  if (previousSequence >= sequence) return null;
  return {
    sequence,
    clusterId: bytes.readBigUInt64LE(24),
    memberId: bytes.readBigUInt64LE(32),
    previousSequence,
    previousEnd,
    firstBatch,
    previousChain: bytes.readUInt32LE(64),
    nonce: bytes.readUInt32LE(68),
  };
}

/** Returns the seed from which the checksums of all records in the segment are derived. */
export function segmentSeed(header: SegmentHeader): number {
  return mix(mix(header.nonce, header.sequence), Number(header.memberId & 0xffff_ffffn));
}

export function segmentName(sequence: number): string {
  return `${String(sequence).padStart(16, "0")}.log`;
}

/** Parses the sequence number from a segment's file name. Returns null for any other name. */
export function sequenceOf(name: string): number | null {
  return /^\d{16}\.log$/.test(name) ? Number(name.slice(0, 16)) : null;
}
