/**
 * The commit hint follows each slot of the tail file, and shares its write and sync.
 *
 *     0    4       8        16
 *     | hc | flags | commit |
 *
 * The checksum is seeded with the slot's. A hint is therefore invalid once only its slot has been rewritten.
 */
import { checksum } from "./checksum.ts";
import { readNumber, writeNumber } from "./record.ts";

export const commitHintBytes = 16;
const caughtUpFlag = 1;

export interface CommitHint {
  /** The entries up to this index are committed, and were durable when the hint was written. */
  readonly commit: number;
  /** Whether the member has caught up with its cluster since it was created or last lost data. */
  readonly hasCaughtUp: boolean;
}

export function encodeCommitHint({ commit, hasCaughtUp }: CommitHint, slot: Buffer): Buffer {
  const bytes = Buffer.alloc(commitHintBytes);
  bytes.writeUInt32LE(hasCaughtUp ? caughtUpFlag : 0, 4);
  writeNumber(bytes, commit, 8);
  bytes.writeUInt32LE(checksum(bytes.subarray(4), slot.readUInt32LE(0)), 0);
  return bytes;
}

/** Returns null if the hint is missing or damaged, or was written with another slot. */
export function decodeCommitHint(bytes: Buffer, slot: Buffer): CommitHint | null {
  if (bytes.length < commitHintBytes) return null;
  if (checksum(bytes.subarray(4, commitHintBytes), slot.readUInt32LE(0)) !== bytes.readUInt32LE(0)) return null;
  const commit = readNumber(bytes, 8);
  return commit === null ? null : { commit, hasCaughtUp: (bytes.readUInt32LE(4) & caughtUpFlag) !== 0 };
}
