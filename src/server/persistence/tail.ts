/**
 * The tail hint records a recent durable position of the log. If the log ends before that position, data was lost, even
 * if the end looks like a torn batch. The hint is written periodically and for each new segment, alternating between
 * two slots. The file also holds a second copy of the identity.
 *
 *     0    4      8         16        24       32        40       48     52  53          85           86     88
 *     | hc | form | version | cluster | member | segment | batch  | chain|len| engine ...| repairable | size |
 *
 * Slot 0 is at byte 0, slot 1 at 4096. `repairable` is 0 (unknown), 1 (no) or 2 (yes). Version 0.1.0 wrote 0.
 * The low 15 bits of `size` are 1 plus the segment's size in whole pages, and the top bit marks a clean shutdown.
 * Versions up to 0.2 wrote 0. A commit hint may follow each slot (commit-hint.ts).
 */
import type { Disk, DiskFile } from "../../environment.ts";
import { InvariantViolation } from "../../errors.ts";
import { checksum } from "./checksum.ts";
import { type CommitHint, commitHintBytes, decodeCommitHint, encodeCommitHint } from "./commit-hint.ts";
import { isMissing } from "./errors.ts";
import { sameIdentity } from "./identity.ts";
import { readNumber, writeNumber } from "./record.ts";
import { segmentName } from "./segment.ts";
import type { StorageIdentity } from "./storage.ts";
import { readWhole } from "./whole-file.ts";

export const tailName = "tail";
const formatVersion = 1;
const slotDistance = 4096;
const slotBytes = 88;
const pageBytes = 4096;
const closedBit = 0x8000;
export const maxEngineNameBytes = 32;

/**
 * States that batch number `batch` was durable, with the chain hash `chain` after it. `batch` is 0 if no batch was
 * durable.
 */
export interface TailHint {
  readonly segment: number;
  readonly batch: number;
  readonly chain: number;
  /**
   * A lower bound of the segment's file size. A writer that sets it also guarantees that no later segment has received
   * a write, and that this one is not truncated before a newer hint is durable.
   */
  readonly segmentBytes?: number;
  /** Whether the hint was written at shutdown. Stored only with `segmentBytes`. */
  readonly isClosed?: boolean;
}

export interface Tail {
  /** Incremented by each write. Its lowest bit selects the slot. */
  readonly version: number;
  readonly identity: StorageIdentity;
  readonly hint: TailHint;
  /**
   * Whether the other members could repair this one, according to the membership at the time of writing. Absent if
   * unknown.
   */
  readonly isRepairable?: boolean | undefined;
  readonly commitHint?: CommitHint | undefined;
  /** Set by `readTail` if the other slot, which may have been the newer one, is unreadable. */
  readonly isOtherSlotDamaged?: boolean;
}

export function encodeSlot(state: Tail): Buffer {
  const bytes = Buffer.alloc(slotBytes);
  const { identity, hint } = state;
  bytes.writeUInt32LE(formatVersion, 4);
  writeNumber(bytes, state.version, 8);
  bytes.writeBigUInt64LE(identity.clusterId, 16);
  bytes.writeBigUInt64LE(identity.memberId, 24);
  writeNumber(bytes, hint.segment, 32);
  writeNumber(bytes, hint.batch, 40);
  bytes.writeUInt32LE(hint.chain, 48);
  const engine = Buffer.from(identity.engine);
  if (engine.length > maxEngineNameBytes)
    throw new InvariantViolation(`the engine's name ${identity.engine} is longer than 32 bytes`);
  bytes.writeUInt8(engine.length, 52);
  bytes.set(engine, 53);
  if (state.isRepairable !== undefined) bytes.writeUInt8(state.isRepairable ? 2 : 1, 85);
  if (hint.segmentBytes !== undefined) {
    const size = Math.min(1 + Math.floor(hint.segmentBytes / pageBytes), closedBit - 1);
    bytes.writeUInt16LE(hint.isClosed === true ? size | closedBit : size, 86);
  }
  bytes.writeUInt32LE(checksum(bytes.subarray(4), state.version % 2), 0);
  return state.commitHint === undefined ? bytes : Buffer.concat([bytes, encodeCommitHint(state.commitHint, bytes)]);
}

export function decodeSlot(bytes: Buffer, slot: number): Tail | null {
  if (bytes.length < slotBytes) return null;
  if (checksum(bytes.subarray(4, slotBytes), slot) !== bytes.readUInt32LE(0)) return null;
  if (bytes.readUInt32LE(4) !== formatVersion) return null;
  const version = readNumber(bytes, 8);
  const segment = readNumber(bytes, 32);
  const batch = readNumber(bytes, 40);
  const nameBytes = bytes.readUInt8(52);
  if (version === null || segment === null || batch === null || nameBytes > maxEngineNameBytes) return null;
  const engine = bytes.toString("utf8", 53, 53 + nameBytes);
  const identity = { clusterId: bytes.readBigUInt64LE(16), memberId: bytes.readBigUInt64LE(24), engine };
  const size = bytes.readUInt16LE(86);
  const extent = size === 0 ? {} : { segmentBytes: ((size % closedBit) - 1) * pageBytes, isClosed: size >= closedBit };
  const hint = { segment, batch, chain: bytes.readUInt32LE(48), ...extent };
  const commitHint = decodeCommitHint(bytes.subarray(slotBytes), bytes);
  const tail = { version, identity, hint, ...(commitHint && { commitHint }) };
  const repairable = bytes.readUInt8(85);
  return repairable === 0 ? tail : { ...tail, isRepairable: repairable === 2 };
}

/** Returns the newer of the intact slots, or null if the file is missing or both are damaged. */
export async function readTail(disk: Disk, directory: string): Promise<Tail | null> {
  let bytes: Buffer;
  try {
    bytes = await readWhole(disk, `${directory}/${tailName}`, slotDistance + slotBytes + commitHintBytes);
  } catch (error) {
    if (isMissing(error)) return null;
    throw error;
  }
  const states = [0, 1].map((slot) => decodeSlot(bytes.subarray(slot * slotDistance), slot));
  const [zero = null, one = null] = states;
  if (zero !== null && one !== null) return zero.version > one.version ? zero : one;
  const intact = zero ?? one;
  return intact === null ? null : { ...intact, isOtherSlotDamaged: true };
}

/** Returns the hint, unless the file is unreadable or belongs to another member. */
export function ownHint(tail: Tail | null, identity: StorageIdentity): TailHint | null {
  return tail !== null && sameIdentity(tail.identity, identity) ? tail.hint : null;
}

export interface SegmentSummary {
  readonly sequence: number;
  readonly size: number;
  /** Whether anything follows the segment's checkpoint batch. */
  readonly hasWrites: boolean;
}

/**
 * Returns the reason why the tail file cannot confirm where the log ends, or null if it can. No crash causes any of
 * these findings, because every version makes both slots durable before it writes the identity file.
 */
export function doubtAboutEnd(
  tail: Tail | null,
  identity: StorageIdentity,
  segments: readonly SegmentSummary[],
): string | null {
  if (tail === null) return `the file ${tailName} is missing or damaged`;
  if (ownHint(tail, identity) === null) return `the file ${tailName} belongs to another member`;
  if (tail.isOtherSlotDamaged === true) return `the file ${tailName} is partly damaged`;
  const { segment, segmentBytes } = tail.hint;
  if (segmentBytes === undefined) return null;
  for (const { sequence, size, hasWrites } of segments) {
    if (sequence === segment && size < segmentBytes)
      return `${segmentName(sequence)} has ${size} bytes, but the file ${tailName} records at least ${segmentBytes}`;
    if (sequence > segment && hasWrites) return `the file ${tailName} is older than ${segmentName(sequence)}`;
  }
  return null;
}

/** Writes the tail hint, alternating between the slots. Writes must not overlap. */
export class TailFile {
  /** Whether peers can repair this member. The value is stored with each tail hint that is written. */
  isRepairable: boolean | undefined;
  /** Stored with each tail hint that is written. */
  commitHint: CommitHint | undefined;
  readonly #file: DiskFile;
  readonly #identity: StorageIdentity;
  #version: number;
  /** Makes the file's name durable. Null once both slots are known to be intact. */
  #syncName: (() => Promise<void>) | null;

  private constructor(file: DiskFile, identity: StorageIdentity, last: Tail | null, syncName: () => Promise<void>) {
    this.#syncName = ownHint(last, identity) === null || last?.isOtherSlotDamaged === true ? syncName : null;
    this.#file = file;
    this.#identity = identity;
    this.#version = last?.version ?? 0;
    this.isRepairable = last?.isRepairable;
  }

  /** Opens or creates the file. If it is new or damaged, the first write fills both slots. */
  static async open(disk: Disk, directory: string, identity: StorageIdentity, last: Tail | null): Promise<TailFile> {
    const file = await disk.open(`${directory}/${tailName}`, "write");
    return new TailFile(file, identity, last, () => disk.syncDirectory(directory));
  }

  /** @throws DiskError */
  async write(hint: TailHint): Promise<void> {
    const { commitHint } = this;
    await this.#writeSlot(hint, commitHint);
    if (this.#syncName === null) return;
    await this.#writeSlot(hint, commitHint);
    await this.#syncName();
    this.#syncName = null;
  }

  async #writeSlot(hint: TailHint, commitHint: CommitHint | undefined): Promise<void> {
    this.#version++;
    const slot = encodeSlot({
      version: this.#version,
      identity: this.#identity,
      hint,
      isRepairable: this.isRepairable,
      commitHint,
    });
    await this.#file.writeAndSync([slot], (this.#version % 2) * slotDistance);
  }

  close(): Promise<void> {
    return this.#file.close();
  }
}
