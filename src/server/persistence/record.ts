/**
 * A log record consists of a fixed-size header, the data, and zero padding to a multiple of eight bytes.
 *
 *     0    4    8    12   13   14     16    20    24        32        40
 *     | hc | dc | len|type|kind|batch | grp | 0   | index   | epoch   | data ... | zeros
 *
 * The checksum `hc` covers bytes 4 to 39, and `dc` the data. Both are seeded from the segment and offset. With a separate
 * header checksum, the length is verified before it is used, and records after damaged data can still be found.
 */
import { InvariantViolation } from "../../errors.ts";
import { cachedCrc32 } from "../../shared/wire/crc-cache.ts";
import { checksum, mix } from "./checksum.ts";

/** The record types. The numbers are part of the disk format. */
export const RecordType = {
  /** An entry of a group's log. `kind` is the entry's kind. */
  entry: 1,
  /** A group's engine state, in `data`. */
  state: 2,
  /** Drop the group's entries from `index` on. */
  truncate: 3,
  /** The group's log restarts after the snapshot at (`epoch`, `index`). `kind` is a `ResetKind`. */
  snapshot: 4,
  /**
   * Written at the start of each segment. Holds the position of a group's last entry, its engine state in `data`, and
   * `CheckpointFlag` bits in `kind`.
   */
  checkpoint: 5,
  /** With `kind` 1, the group may have lost acknowledged data. With `kind` 0, a leader has repaired the loss. */
  trust: 6,
  /** Ends a batch. `index` is the batch number, and `batch.ts` describes the data. */
  commit: 7,
} as const;
export type RecordType = (typeof RecordType)[keyof typeof RecordType];

/** The effect of a snapshot record on its group's entries. */
export const ResetKind = {
  /** The log contains the snapshot's position, so the entries after it are kept. */
  keep: 0,
  /** All entries are dropped. */
  drop: 1,
} as const;

export const CheckpointFlag = {
  hasState: 1,
  untrusted: 2,
} as const;

export const recordHeaderBytes = 40;

/** Maximum size of a record's data. */
export const maxRecordBytes: number = 64 * 1024 * 1024;

/** Exclusive upper bound for indexes, epochs and batch numbers, so that they are exact as JavaScript numbers. */
const numberLimit = 2 ** 53;

export interface LogRecord {
  readonly type: RecordType;
  readonly kind: number;
  readonly group: number;
  readonly index: number;
  readonly epoch: number;
  readonly data: Uint8Array;
}

/** A record decoded from a segment, with its location and checksums. */
export interface DecodedRecord extends LogRecord {
  /** Offset of the first byte after the record. */
  readonly end: number;
  /** Lower 16 bits of the batch's number. */
  readonly batch: number;
  readonly headerChecksum: number;
  readonly dataChecksum: number;
}

/** Returns the size on disk of a record with `dataBytes` of data. */
export function recordBytes(dataBytes: number): number {
  return recordHeaderBytes + aligned(dataBytes);
}

/** Rounds up to a multiple of eight. */
export function aligned(bytes: number): number {
  return Math.ceil(bytes / 8) * 8;
}

/** Returns the checksum seed for a record at `offset` in a segment. */
export function seedAtOffset(segmentSeed: number, offset: number): number {
  return mix(segmentSeed, offset / 8);
}

/**
 * Encodes a record's header into `into` at offset `at`. Returns `digest` with the header and data checksums mixed in.
 */
export function encodeHeader(
  into: Buffer,
  at: number,
  record: LogRecord,
  batch: number,
  seed: number,
  digest: number,
): number {
  const { data } = record;
  if (data.length > maxRecordBytes)
    throw new InvariantViolation(`a record of ${data.length} bytes exceeds the limit of ${maxRecordBytes}`);
  const dataChecksum = data.length === 0 ? seed : cachedCrc32(checksum, data, seed);
  into.writeUInt32LE(dataChecksum, at + 4);
  into.writeUInt32LE(data.length, at + 8);
  into.writeUInt8(record.type, at + 12);
  into.writeUInt8(record.kind, at + 13);
  into.writeUInt16LE(batch % 0x10000, at + 14);
  into.writeUInt32LE(record.group, at + 16);
  into.writeUInt32LE(0, at + 20);
  writeNumber(into, record.index, at + 24);
  writeNumber(into, record.epoch, at + 32);
  const headerChecksum = checksum(into.subarray(at + 4, at + recordHeaderBytes), seed);
  into.writeUInt32LE(headerChecksum, at);
  return mix(mix(digest, headerChecksum), dataChecksum);
}

/**
 * The result of decoding at one offset. "data damaged" means that only the header is valid, so the record's end is
 * known.
 */
export type DecodeResult =
  | { readonly type: "record"; readonly record: DecodedRecord }
  | { readonly type: "data damaged"; readonly record: Omit<DecodedRecord, "data"> }
  | { readonly type: "nothing" };

const noRecord: DecodeResult = { type: "nothing" };

/** Decodes the record at offset `at`, if a record was written for that offset. The data is a view of `from`. */
export function decodeRecord(from: Buffer, at: number, limit: number, segmentSeed: number): DecodeResult {
  if (!looksLikeHeader(from, at, limit)) return noRecord;
  const seed = seedAtOffset(segmentSeed, at);
  const headerChecksum = from.readUInt32LE(at);
  if (checksum(from.subarray(at + 4, at + recordHeaderBytes), seed) !== headerChecksum) return noRecord;
  const index = readNumber(from, at + 24);
  const epoch = readNumber(from, at + 32);
  if (index === null || epoch === null) return noRecord;
  const length = from.readUInt32LE(at + 8);
  const dataChecksum = from.readUInt32LE(at + 4);
  const dataAt = at + recordHeaderBytes;
  const type = from.readUInt8(at + 12) as RecordType;
  const kind = from.readUInt8(at + 13);
  const batch = from.readUInt16LE(at + 14);
  const group = from.readUInt32LE(at + 16);
  const end = at + recordBytes(length);
  const header = { type, kind, batch, group, index, epoch, end, headerChecksum, dataChecksum };
  if (dataAt + length > limit) return { type: "data damaged", record: header };
  const data = from.subarray(dataAt, dataAt + length);
  if ((length === 0 ? seed : checksum(data, seed)) !== dataChecksum) return { type: "data damaged", record: header };
  return {
    type: "record",
    record: { type, kind, batch, group, index, epoch, end, headerChecksum, dataChecksum, data },
  };
}

/** A cheap check that rules out zeros and most other non-headers before the checksum is computed. */
export function looksLikeHeader(from: Buffer, at: number, limit: number): boolean {
  if (at + recordHeaderBytes > limit) return false;
  const type = from[at + 12] ?? 0;
  if (type < RecordType.entry || type > RecordType.commit) return false;
  return from.readUInt32LE(at + 20) === 0 && from.readUInt32LE(at + 8) <= maxRecordBytes;
}

/** Writes a non-negative integer below 2^53 as 64 bits. */
export function writeNumber(into: Buffer, value: number, at: number): void {
  if (!(Number.isSafeInteger(value) && value >= 0))
    throw new InvariantViolation(`${value} is not a valid log position`);
  into.writeUInt32LE(value % 0x1_0000_0000, at);
  into.writeUInt32LE(Math.floor(value / 0x1_0000_0000), at + 4);
}

/** Reads a 64-bit integer. Returns null if it is 2^53 or more. */
export function readNumber(from: Buffer, at: number): number | null {
  const value = from.readUInt32LE(at + 4) * 0x1_0000_0000 + from.readUInt32LE(at);
  return value < numberLimit ? value : null;
}
