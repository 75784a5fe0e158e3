/**
 * Scans a segment that may be damaged: reads valid batches from the start, and looks for later batches after an invalid
 * one.
 */
import { decodeCommit, nextChain } from "./batch.ts";
import { mix } from "./checksum.ts";
import { type DecodedRecord, decodeRecord, RecordType, recordHeaderBytes } from "./record.ts";

export interface ScanStart {
  readonly segmentSeed: number;
  /** Offset of the first batch. */
  readonly offset: number;
  /** The expected number of the first batch, and the chain hash before it. */
  readonly batch: number;
  readonly chain: number;
}

export interface ScanEnd {
  /** Offset of the first byte after the last valid batch. */
  readonly end: number;
  /** Number of the last valid batch, or `start.batch - 1` if there is none. */
  readonly batch: number;
  readonly chain: number;
}

/**
 * Calls `visit` with each fully verified batch from `start`, and stops at the first missing or invalid one. The
 * records' data are views of `bytes`.
 */
export function scanBatches(
  bytes: Buffer,
  limit: number,
  start: ScanStart,
  visit: (records: readonly DecodedRecord[], batch: number, chain: number, offset: number) => void,
): ScanEnd {
  let { offset: end, batch: expected, chain } = start;
  for (;;) {
    const found = readBatch(bytes, end, limit, start.segmentSeed, expected, chain);
    if (found === null) return { end, batch: expected - 1, chain };
    chain = found.chain;
    visit(found.records, expected, chain, end);
    end = found.end;
    expected++;
  }
}

interface ValidBatch {
  readonly records: readonly DecodedRecord[];
  readonly end: number;
  readonly chain: number;
}

function readBatch(
  bytes: Buffer,
  start: number,
  limit: number,
  seed: number,
  number: number,
  chain: number,
): ValidBatch | null {
  const records: DecodedRecord[] = [];
  let digest = 0;
  let at = start;
  for (;;) {
    const found = decodeRecord(bytes, at, limit, seed);
    if (found.type !== "record" || found.record.batch !== number % 0x10000) return null;
    const { record } = found;
    if (record.type === RecordType.commit) {
      const commit = decodeCommit(record.data);
      const isValid =
        commit !== null &&
        record.index === number &&
        commit.digest === digest &&
        commit.previousChain === chain &&
        commit.records === records.length &&
        commit.bytes === at - start;
      return isValid ? { records, end: record.end, chain: nextChain(chain, digest, number) } : null;
    }
    digest = mix(mix(digest, record.headerChecksum), record.dataChecksum);
    records.push(record);
    at = record.end;
  }
}

/** Describes the bytes after the last valid batch of a segment. */
export interface SegmentRemainder {
  /** True if the remaining bytes are all zeros. */
  readonly zeros: boolean;
  /**
   * True if the remaining bytes include a valid record from a batch after the missing or invalid one, which proves that
   * the missing or invalid batch was durable.
   */
  readonly later: boolean;
}

/**
 * A record with a valid header but damaged data is evidence of a later batch only if its batch number is less than this
 * far ahead. Stale bytes in a reused segment could match the header checksum by chance.
 */
export const NEAR_BATCHES = 16;

/** Examines the rest of a segment in which batch `number` is missing or invalid. */
export function inspectRest(
  bytes: Buffer,
  from: number,
  limit: number,
  seed: number,
  number: number,
): SegmentRemainder {
  const firstByte = firstNonZero(bytes, from, limit);
  if (firstByte === limit) return { zeros: true, later: false };
  let later = false;
  forEachRecordIn(bytes, from, limit, seed, (record, data) => {
    const ahead = (record.batch - (number % 0x10000) + 0x10000) % 0x10000;
    later = ahead > 0 && ahead < (data === null ? NEAR_BATCHES : 0x8000);
    return !later;
  });
  return { zeros: false, later };
}

/**
 * Tries every 8-byte-aligned offset and calls `visit` for each record with a valid header, until it returns false.
 * `data` is null if the record's data is damaged.
 */
export function forEachRecordIn(
  bytes: Buffer,
  from: number,
  limit: number,
  seed: number,
  visit: (record: Omit<DecodedRecord, "data">, data: Uint8Array | null) => boolean,
): void {
  for (let at = Math.ceil(from / 8) * 8; at + recordHeaderBytes <= limit; at += 8) {
    // Fast path: the type byte is zero at most offsets that do not start a record.
    if (bytes[at + 12] === 0) continue;
    const found = decodeRecord(bytes, at, limit, seed);
    if (found.type === "nothing") continue;
    if (!visit(found.record, found.type === "record" ? found.record.data : null)) return;
  }
}

const zeroBlock = Buffer.alloc(64 * 1024);

/** Offset of the first byte that is not zero, or `limit`. */
function firstNonZero(bytes: Buffer, from: number, limit: number): number {
  for (let at = from; at < limit; at += zeroBlock.length) {
    const end = Math.min(at + zeroBlock.length, limit);
    if (bytes.compare(zeroBlock, 0, end - at, at, end) === 0) continue;
    for (let byte = at; byte < end; byte++) if (bytes[byte] !== 0) return byte;
  }
  return limit;
}
