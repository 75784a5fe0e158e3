/**
 * The payload of a forward frame. Its length tells the messages apart, and a member ignores one that it does not know.
 *
 *     watcher hint    u8 1 if the sender has watchers, otherwise 0
 *     silence limit   u64 epoch | u32 limit in ms, or 0 for none
 *     batch           u64 epoch | u32 boot | u64 sequence | batch (`batch.ts`)
 */
import { type BatchId, decodeBatch } from "./batch.ts";

const SILENCE_LIMIT_BYTES = 12;
const BATCH_OFFSET = 20;

export interface SilenceLimit {
  readonly epoch: number;
  /** Infinity for none. */
  readonly limitMs: number;
}

export interface ForwardedBatch {
  readonly epoch: number;
  readonly boot: number;
  readonly sequence: number;
  readonly batch: Uint8Array;
}

export function encodeSilenceLimit(epoch: number, limitMs: number): Uint8Array {
  const view = new DataView(new ArrayBuffer(SILENCE_LIMIT_BYTES));
  view.setBigUint64(0, BigInt(epoch), true);
  view.setUint32(8, Number.isFinite(limitMs) ? limitMs : 0, true);
  return new Uint8Array(view.buffer);
}

export function encodeForwardHeader(epoch: number, batchId: BatchId): Uint8Array {
  const bytes = new Uint8Array(BATCH_OFFSET);
  const view = new DataView(bytes.buffer);
  view.setBigUint64(0, BigInt(epoch), true);
  view.setUint32(8, batchId.boot, true);
  view.setBigUint64(12, BigInt(batchId.sequence), true);
  return bytes;
}

/** Returns null if the payload is not valid. */
export function decodeForward(
  payload: Uint8Array,
): { readonly present: boolean } | SilenceLimit | ForwardedBatch | null {
  if (payload.length === 1) return { present: payload[0] !== 0 };
  if (payload.length !== SILENCE_LIMIT_BYTES && payload.length < BATCH_OFFSET) return null;
  const view = new DataView(payload.buffer, payload.byteOffset, payload.byteLength);
  const epoch = Number(view.getBigUint64(0, true));
  if (payload.length === SILENCE_LIMIT_BYTES)
    return { epoch, limitMs: view.getUint32(8, true) || Number.POSITIVE_INFINITY };
  const sequence = Number(view.getBigUint64(12, true));
  if (!Number.isSafeInteger(epoch) || !Number.isSafeInteger(sequence)) return null;
  const part = payload.subarray(BATCH_OFFSET);
  // Copy the batch if it is a small part of its buffer, because the log would otherwise keep the whole buffer in
  // memory.
  const batch = 2 * part.length > payload.buffer.byteLength ? part : new Uint8Array(part);
  try {
    decodeBatch(batch);
  } catch {
    return null;
  }
  return { epoch, boot: view.getUint32(8, true), sequence, batch };
}
