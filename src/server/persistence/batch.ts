/**
 * A batch is the group of records that one sync makes durable. It ends with a commit record.
 *
 *     | record | record | ... | commit: header, digest, previous chain, count, bytes |
 *
 * The digest covers all records of the batch in order, and the chain hash covers the batch and all earlier ones. A
 * batch is written only after the previous one is on disk, so any valid record of batch n+1 proves that batch n was
 * durable.
 */
import { mix } from "./checksum.ts";
import {
  aligned,
  encodeHeader,
  type LogRecord,
  type RecordType,
  recordBytes,
  recordHeaderBytes,
  seedAtOffset,
  RecordType as Type,
} from "./record.ts";

/** Size of a commit record's data. */
const commitDataBytes = 16;
export const commitRecordBytes: number = recordBytes(commitDataBytes);

/** Data of at least this size becomes its own buffer in the vectored write, instead of being copied into the arena. */
const zeroCopyMinBytes = 16 * 1024;
/** Size of the arena buffers that collect headers and small data. The first arena is reused for every batch. */
const arenaBytes = 128 * 1024;

/** The contents of a commit record. */
export interface Commit {
  readonly digest: number;
  readonly previousChain: number;
  readonly records: number;
  /** Bytes of the records before the commit record. */
  readonly bytes: number;
}

export interface EncodedBatch {
  readonly pieces: readonly Uint8Array[];
  readonly bytes: number;
  readonly chain: number;
}

/** Returns the chain hash after batch `number`. */
export function nextChain(previousChain: number, digest: number, number: number): number {
  return mix(mix(mix(previousChain, digest), number % 0x1_0000_0000), Math.floor(number / 0x1_0000_0000));
}

/** Decodes the data of a commit record. Returns null if it has the wrong length. */
export function decodeCommit(data: Uint8Array): Commit | null {
  if (data.length !== commitDataBytes) return null;
  const view = Buffer.from(data.buffer, data.byteOffset, data.length);
  return {
    digest: view.readUInt32LE(0),
    previousChain: view.readUInt32LE(4),
    records: view.readUInt32LE(8),
    bytes: view.readUInt32LE(12),
  };
}

/** Encodes batches one at a time. The buffers of an encoded batch are valid only until the next call to `begin`. */
export class BatchEncoder {
  readonly #firstArena: Buffer = Buffer.allocUnsafeSlow(arenaBytes);
  #arena: Buffer = this.#firstArena;
  /** `#used` counts the arena bytes in use, and `#emitted` those that are already in `#pieces`. */
  #used = 0;
  #emitted = 0;
  #pieces: Uint8Array[] = [];
  #bytes = 0;
  #records = 0;
  #digest = 0;
  #seed = 0;
  #offset = 0;
  #number = 0;

  /** Starts batch `number`, which will be written at `offset` in the segment with the given checksum seed. */
  begin(segmentSeed: number, offset: number, number: number): void {
    this.#arena = this.#firstArena;
    this.#used = 0;
    this.#emitted = 0;
    this.#pieces = [];
    this.#bytes = 0;
    this.#records = 0;
    this.#digest = 0;
    this.#seed = segmentSeed;
    this.#offset = offset;
    this.#number = number;
  }

  add(record: LogRecord): void {
    const { data } = record;
    const isZeroCopy = data.length >= zeroCopyMinBytes;
    this.#reserve(isZeroCopy ? recordHeaderBytes : recordBytes(data.length));
    const seed = seedAtOffset(this.#seed, this.#offset + this.#bytes);
    this.#digest = encodeHeader(this.#arena, this.#used, record, this.#number, seed, this.#digest);
    this.#used += recordHeaderBytes;
    const padding = aligned(data.length) - data.length;
    if (isZeroCopy) {
      this.#emitArena();
      this.#pieces.push(data);
      this.#reserve(padding);
    } else {
      this.#arena.set(data, this.#used);
      this.#used += data.length;
    }
    this.#arena.fill(0, this.#used, this.#used + padding);
    this.#used += padding;
    this.#bytes += recordBytes(data.length);
    this.#records++;
  }

  /** Adds the commit record and returns the encoded batch. */
  finish(previousChain: number): EncodedBatch {
    const chain = nextChain(previousChain, this.#digest, this.#number);
    const data = Buffer.alloc(commitDataBytes);
    data.writeUInt32LE(this.#digest, 0);
    data.writeUInt32LE(previousChain, 4);
    data.writeUInt32LE(this.#records, 8);
    data.writeUInt32LE(this.#bytes, 12);
    const type: RecordType = Type.commit;
    this.add({ type, kind: 0, group: 0, index: this.#number, epoch: 0, data });
    this.#emitArena();
    return { pieces: this.#pieces, bytes: this.#bytes, chain };
  }

  #reserve(bytes: number): void {
    if (this.#used + bytes <= this.#arena.length) return;
    this.#emitArena();
    this.#arena = Buffer.allocUnsafe(arenaBytes);
    this.#used = 0;
    this.#emitted = 0;
  }

  #emitArena(): void {
    if (this.#used > this.#emitted) this.#pieces.push(this.#arena.subarray(this.#emitted, this.#used));
    this.#emitted = this.#used;
  }
}
