/**
 * The list of entries that ends a replication message. Paxos uses the same layout but validates it differently.
 *
 *     count u32 | count × (kind u8 | epoch u64 | size u32) | the data of each entry
 */

import { type ByteReader, type ByteWriter, DecodeError } from "../bytes.ts";
import { type Entry, EntryKind } from "../engine.ts";
import { decodeMembershipEntry } from "../membership.ts";

/** Size in bytes of the kind, epoch and size fields of one entry. */
export const entryHeaderSize = 13;

/**
 * Writes the list and returns the whole message as buffers for a vectored write. Each non-empty entry's data is a
 * separate buffer and is not copied.
 */
export function finishWithEntries(writer: ByteWriter, entries: readonly Entry[]): Uint8Array[] {
  writer.u32(entries.length);
  const pieces: Uint8Array[] = [];
  for (const entry of entries) {
    writer.u8(entry.kind);
    writer.u53(entry.epoch);
    writer.u32(entry.data.length);
    if (entry.data.length > 0) pieces.push(entry.data);
  }
  pieces.unshift(writer.finish());
  return pieces;
}

/**
 * Reads the entries that follow `prevIndex`. Their epochs must not decrease, and must be from `prevEpoch` to `epoch`.
 * @throws DecodeError if the list is malformed.
 */
export function readEntries(reader: ByteReader, prevIndex: number, prevEpoch: number, epoch: number): Entry[] {
  const count = reader.u32();
  if (count * entryHeaderSize > reader.remaining)
    throw new DecodeError(`${count} entries do not fit in the remaining ${reader.remaining} bytes`);
  if (prevEpoch > epoch) throw new DecodeError(`previous entry epoch ${prevEpoch} exceeds the message epoch ${epoch}`);
  if (prevIndex + count > Number.MAX_SAFE_INTEGER) throw new DecodeError(`index ${prevIndex} is too large`);
  const headers: { kind: EntryKind; epoch: number; size: number }[] = [];
  let minEpoch = prevEpoch;
  for (let i = 0; i < count; i++) {
    const header = { kind: entryKind(reader.u8()), epoch: reader.u53(), size: reader.u32() };
    if (header.epoch < minEpoch || header.epoch > epoch) {
      throw new DecodeError(`entry epoch ${header.epoch} is out of range [${minEpoch}, ${epoch}]`);
    }
    minEpoch = header.epoch;
    headers.push(header);
  }
  const entries: Entry[] = [];
  for (const header of headers) {
    const data = reader.raw(header.size);
    if (header.kind === EntryKind.membership) decodeMembershipEntry(data);
    entries.push({ epoch: header.epoch, index: prevIndex + entries.length + 1, kind: header.kind, data });
  }
  return entries;
}

function entryKind(value: number): EntryKind {
  if (value === EntryKind.command || value === EntryKind.membership || value === EntryKind.noop) return value;
  throw new DecodeError(`unknown entry kind ${value}`);
}
