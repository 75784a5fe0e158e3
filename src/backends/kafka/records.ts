/**
 * Encodes and decodes record batches, format version 2. `@platformatic/kafka` decompresses and decodes a whole response
 * at once, with unbounded memory use. This module decompresses one batch and decodes one record at a time.
 */
import type { Rule } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { damaged } from "./errors.ts";
import type { Peer } from "./peer.ts";
import type { KafkaCompression } from "./types.ts";

/** `rawName` is set if the stored name may not be UTF-8, so that a dead letter keeps its bytes. */
export type Header = readonly [name: string, value: Buffer | null, rawName?: Buffer];

export interface KafkaRecord {
  readonly key: Buffer | null;
  /** The value, or null if the record is a tombstone. */
  readonly value: Buffer | null;
  readonly headers: readonly Header[];
  readonly timestamp: number;
}

export interface StoredRecord extends KafkaRecord {
  readonly offset: number;
}

/**
 * Identifies a batch for deduplication. The broker drops a batch whose producer ID, epoch and sequence number it has
 * already stored.
 */
export interface Sequence {
  readonly producerId: bigint;
  readonly epoch: number;
  readonly next: number;
}

/** Byte positions in the batch header. */
export const AT = {
  baseOffset: 0,
  length: 8,
  leaderEpoch: 12,
  magic: 16,
  crc: 17,
  attributes: 21,
  lastOffsetDelta: 23,
  baseTimestamp: 27,
  maxTimestamp: 35,
  producerId: 43,
  epoch: 51,
  sequence: 53,
  count: 57,
  records: 61,
} as const;

export const NO_HEADERS: readonly Header[] = [];
export const compressionCodec: Rule = is.oneOf("none", "gzip", "snappy", "lz4", "zstd");
const LOG_APPEND_TIME = 0b1000;

/** Returns an upper bound on the record's encoded size, in bytes. */
export function sizeOf(record: KafkaRecord): number {
  // Length, attributes, timestamp delta and offset delta.
  return 5 + 1 + 10 + 5 + contentSize(record);
}

export function encodeBatch(
  peer: Peer,
  records: readonly KafkaRecord[],
  sequence: Sequence,
  compression: KafkaCompression,
): Buffer {
  const buffer = Buffer.allocUnsafe(records.reduce<number>((sum, record) => sum + sizeOf(record), AT.records));
  const cursor = new Cursor(buffer, AT.records);
  const base = records[0]?.timestamp ?? 0;
  let latest = base;
  records.forEach((record, index) => {
    latest = Math.max(latest, record.timestamp);
    cursor.writeInt(1 + intSize(record.timestamp - base) + intSize(index) + contentSize(record));
    cursor.writeInt(0); // Attributes.
    cursor.writeInt(record.timestamp - base);
    cursor.writeInt(index);
    cursor.writeBytes(record.key);
    cursor.writeBytes(record.value);
    cursor.writeInt(record.headers.length);
    for (const [name, value, rawName] of record.headers) {
      cursor.writeBytes(rawName ?? Buffer.from(name));
      cursor.writeBytes(value);
    }
  });
  const plain = buffer.subarray(0, cursor.at).fill(0, 0, AT.records);
  const batch = compression === "none" ? plain : compress(peer, plain, compression);
  batch.writeInt32BE(batch.length - AT.leaderEpoch, AT.length);
  batch.writeInt32BE(-1, AT.leaderEpoch);
  batch.writeInt8(2, AT.magic);
  batch.writeInt32BE(records.length - 1, AT.lastOffsetDelta);
  batch.writeBigInt64BE(BigInt(base), AT.baseTimestamp);
  batch.writeBigInt64BE(BigInt(latest), AT.maxTimestamp);
  batch.writeBigInt64BE(sequence.producerId, AT.producerId);
  batch.writeInt16BE(sequence.epoch, AT.epoch);
  batch.writeInt32BE(sequence.next, AT.sequence);
  batch.writeInt32BE(records.length, AT.count);
  batch.writeUInt32BE(checksum(peer, batch), AT.crc);
  return batch;
}

/**
 * Yields copies of the records at or after the offset `from`.
 * @throws QuorateError `MALFORMED`
 */
export function* decodeBatch(
  peer: Peer,
  batch: Buffer,
  from: number,
  where: string,
): Generator<StoredRecord, undefined> {
  const baseOffset = Number(batch.readBigInt64BE(AT.baseOffset));
  try {
    if (batch.readUInt32BE(AT.crc) !== checksum(peer, batch)) throw new Error("wrong checksum");
    const attributes = batch.readInt16BE(AT.attributes);
    const compression = peer.compressionsAlgorithmsByBitmask[attributes & peer.IS_COMPRESSED];
    if (compression === undefined) throw new Error("unknown compression");
    const isAppendTime = (attributes & LOG_APPEND_TIME) !== 0;
    const time = Number(batch.readBigInt64BE(isAppendTime ? AT.maxTimestamp : AT.baseTimestamp));
    const cursor = new Cursor(compression.decompressSync(batch.subarray(AT.records)), 0);
    for (let left = batch.readInt32BE(AT.count); left > 0; left--) {
      cursor.readInt(); // Length.
      cursor.at++; // Attributes.
      const elapsed = cursor.readInt();
      const offset = baseOffset + cursor.readInt();
      const key = cursor.readBytes();
      const value = cursor.readBytes();
      const headers = readHeaders(cursor);
      if (offset >= from) yield { offset, key, value, headers, timestamp: isAppendTime ? time : time + elapsed };
    }
  } catch (error) {
    throw damaged(`the record batch at offset ${baseOffset} of ${where}`, error);
  }
}

/** Compresses the records of a batch, unless that would enlarge it and could take it over the topic's limit. */
function compress(peer: Peer, plain: Buffer, compression: KafkaCompression): Buffer {
  const codec = peer.compressionsAlgorithms[compression];
  const batch = Buffer.concat([plain.subarray(0, AT.records), codec.compressSync(plain.subarray(AT.records))]);
  batch.writeInt16BE(codec.bitmask, AT.attributes);
  return batch.length < plain.length ? batch : plain;
}

function checksum(peer: Peer, batch: Buffer): number {
  // Pass the peer library's own buffer type, because the library would copy a plain buffer first.
  return peer.crc32c(peer.Writer.create().append(batch.subarray(AT.attributes)).dynamicBuffer);
}

function readHeaders(cursor: Cursor): readonly Header[] {
  const length = cursor.readInt();
  return length === 0 ? NO_HEADERS : Array.from({ length }, () => readHeader(cursor));
}

function readHeader(cursor: Cursor): Header {
  const rawName = cursor.readBytes();
  const name = String(rawName);
  const value = cursor.readBytes();
  return rawName !== null && name.includes("\ufffd") ? [name, value, rawName] : [name, value];
}

function contentSize({ key, value, headers }: KafkaRecord): number {
  let size = fieldSize(key?.length) + fieldSize(value?.length) + intSize(headers.length);
  for (const [name, bytes, rawName] of headers) {
    size += fieldSize(Buffer.byteLength(rawName ?? name)) + fieldSize(bytes?.length);
  }
  return size;
}

function fieldSize(length = 0): number {
  return intSize(length) + length;
}

function intSize(value: number): number {
  let size = 1;
  for (let rest = zigzag(value); rest >= 128; rest /= 128) size++;
  return size;
}

function zigzag(value: number): number {
  return value < 0 ? -2 * value - 1 : 2 * value;
}

/**
 * Reads and writes zigzag varints and length-prefixed bytes. Avoids bit shifts, because timestamp deltas can exceed 32
 * bits.
 */
class Cursor {
  at: number;
  readonly #buffer: Buffer;

  constructor(buffer: Buffer, at: number) {
    this.#buffer = buffer;
    this.at = at;
  }

  writeInt(value: number): void {
    let rest = zigzag(value);
    for (; rest >= 128; rest = Math.floor(rest / 128)) this.#buffer[this.at++] = (rest % 128) + 128;
    this.#buffer[this.at++] = rest;
  }

  writeBytes(bytes: Buffer | null): void {
    this.writeInt(bytes?.length ?? -1);
    if (bytes === null) return;
    this.#buffer.set(bytes, this.at);
    this.at += bytes.length;
  }

  readInt(): number {
    let value = 0;
    for (let scale = 1; ; scale *= 128) {
      const byte = this.#buffer.readUInt8(this.at++);
      value += (byte % 128) * scale;
      if (byte < 128) return value % 2 === 0 ? value / 2 : -(value + 1) / 2;
    }
  }

  readBytes(): Buffer | null {
    const length = this.readInt();
    if (length < 0) return null;
    if (this.at + length > this.#buffer.length) throw new Error("a record is truncated");
    const bytes = Buffer.allocUnsafe(length);
    this.at += this.#buffer.copy(bytes, 0, this.at, this.at + length);
    return bytes;
  }
}
