/**
 * The payload of a command entry: the commands that one replica proposed in one event-loop iteration.
 *
 *     u8 format (1) | u8 0 | u16 sequence, high part | u32 boot | u64 proposer | u32 sequence, low part | u32 count
 *     count × ( u32 length | command )
 *
 * Numbers are little endian. (proposer, boot, sequence) identifies the batch, so that the proposing replica recognizes
 * it when it is applied. `boot` is a random number chosen at each start, so that a restarted member does not mistake a
 * batch from before the restart for a current one.
 */
import type { MemberId } from "../../environment.ts";
import { allocate } from "../../shared/wire/allocate.ts";
import { markImmutable } from "../../shared/wire/crc-cache.ts";
import { type Entry, EntryKind } from "../consensus/engine.ts";

const HEADER_BYTES = 24;
const FORMAT = 1;

/** Maximum size of the commands in one batch, in bytes. A single larger command gets a batch of its own. */
export const MAX_BATCH_BYTES: number = 1 << 20;
/** Minimum weight of a command for backpressure, in bytes, because even a short command can be slow to apply. */
export const MIN_COMMAND_WEIGHT = 2048;

const LOW_BITS = 2 ** 32;

export interface BatchId {
  readonly proposer: MemberId;
  readonly boot: number;
  /** Less than 2^48, which lasts 890 years at 10,000 batches per second. */
  readonly sequence: number;
}

/** Returns the number of bytes that a command adds to an encoded batch. */
export function sizeInBatch(command: Uint8Array): number {
  return 4 + command.length;
}

/**
 * Returns the size of a batch for backpressure, in bytes. The minimum weight per command also bounds the number of
 * commands.
 */
export function batchWeight(batch: Uint8Array): number {
  return Math.max(batch.length, commandCount(batch) * MIN_COMMAND_WEIGHT);
}

export function commandCount(batch: Uint8Array): number {
  return (batch[20] ?? 0) | ((batch[21] ?? 0) << 8) | ((batch[22] ?? 0) << 16);
}

/** Returns the bytes that identify a batch. */
export function batchHeader(batch: Uint8Array): Uint8Array {
  return batch.subarray(0, HEADER_BYTES);
}

export function entryWeight({ kind, data }: Entry): number {
  return kind === EntryKind.command ? batchWeight(data) : data.length;
}

export function encodeBatch(batchId: BatchId, commands: readonly Uint8Array[]): Uint8Array {
  let size = HEADER_BYTES;
  for (const command of commands) size += sizeInBatch(command);
  const bytes = allocate(size);
  const view = new DataView(bytes.buffer);
  view.setUint16(0, FORMAT, true);
  view.setUint16(2, Math.floor(batchId.sequence / LOW_BITS), true);
  view.setUint32(4, batchId.boot, true);
  view.setBigUint64(8, batchId.proposer, true);
  view.setUint32(16, batchId.sequence % LOW_BITS, true);
  view.setUint32(20, commands.length, true);
  let offset = HEADER_BYTES;
  for (const command of commands) {
    view.setUint32(offset, command.length, true);
    bytes.set(command, offset + 4);
    offset += 4 + command.length;
  }
  return markImmutable(bytes);
}

/** @throws RangeError if the bytes are not a valid batch, which means that this version cannot read the log. */
export function decodeBatch(bytes: Uint8Array): { batchId: BatchId; commands: Uint8Array[] } {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (bytes.length < HEADER_BYTES || view.getUint8(0) !== FORMAT) {
    throw new RangeError(`not a command batch of format ${FORMAT}: ${bytes.length} bytes`);
  }
  const count = view.getUint32(20, true);
  const commands: Uint8Array[] = [];
  let offset = HEADER_BYTES;
  for (let i = 0; i < count; i++) {
    const length = view.getUint32(offset, true);
    if (offset + 4 + length > bytes.length)
      throw new RangeError(`command ${i} of ${count} extends past the end of its batch`);
    commands.push(bytes.subarray(offset + 4, offset + 4 + length));
    offset += 4 + length;
  }
  if (offset !== bytes.length) throw new RangeError(`${bytes.length - offset} trailing bytes after ${count} commands`);
  const batchId = {
    proposer: view.getBigUint64(8, true),
    boot: view.getUint32(4, true),
    sequence: view.getUint16(2, true) * LOW_BITS + view.getUint32(16, true),
  };
  return { batchId, commands };
}
