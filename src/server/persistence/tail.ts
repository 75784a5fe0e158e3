/**
 * The tail hint records a recent durable position of the log. If the log ends before that position, data was lost, even
 * if the end looks like a torn batch. The hint is written periodically, alternating between two slots, so that a torn
 * write leaves the other slot intact. The file also holds a second copy of the identity.
 *
 *     0    4      8         16        24       32        40       48     52  53          85           86  88
 *     | hc | form | version | cluster | member | segment | batch  | chain|len| engine ...| repairable | 0 |
 *
 * Slot 0 is at byte 0, slot 1 at 4096. `repairable` is 0 (unknown), 1 (no) or 2 (yes). Version 0.1.0 ignores it and writes 0.
 */
import type { Disk, DiskFile } from "../../environment.ts";
import { InvariantViolation } from "../../errors.ts";
import { checksum } from "./checksum.ts";
import { isMissing } from "./errors.ts";
import { readNumber, writeNumber } from "./record.ts";
import type { StorageIdentity } from "./storage.ts";
import { readWhole } from "./whole-file.ts";

export const tailName = "tail";
const formatVersion = 1;
const slotDistance = 4096;
const slotBytes = 88;
export const maxEngineNameBytes = 32;

/**
 * States that batch number `batch` was durable, with the chain hash `chain` after it. `batch` is 0 if no batch was
 * durable.
 */
export interface TailHint {
  readonly segment: number;
  readonly batch: number;
  readonly chain: number;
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
  bytes.writeUInt32LE(checksum(bytes.subarray(4), state.version % 2), 0);
  return bytes;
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
  const tail = { version, identity, hint: { segment, batch, chain: bytes.readUInt32LE(48) } };
  const repairable = bytes.readUInt8(85);
  return repairable === 0 ? tail : { ...tail, isRepairable: repairable === 2 };
}

/** Returns the newer of the intact slots, or null if the file is missing or both are damaged. */
export async function readTail(disk: Disk, directory: string): Promise<Tail | null> {
  let bytes: Buffer;
  try {
    bytes = await readWhole(disk, `${directory}/${tailName}`, slotDistance + slotBytes);
  } catch (error) {
    if (isMissing(error)) return null;
    throw error;
  }
  const states = [0, 1].map((slot) => decodeSlot(bytes.subarray(slot * slotDistance), slot));
  const [zero = null, one = null] = states;
  if (zero === null || one === null) return zero ?? one;
  return zero.version > one.version ? zero : one;
}

/** Writes the tail hint, alternating between the slots. Writes must not overlap. */
export class TailFile {
  /** Whether peers can repair this member. The value is stored with each tail hint that is written. */
  isRepairable: boolean | undefined;
  readonly #file: DiskFile;
  readonly #identity: StorageIdentity;
  #version: number;

  private constructor(file: DiskFile, identity: StorageIdentity, last: Tail | null) {
    this.#file = file;
    this.#identity = identity;
    this.#version = last?.version ?? 0;
    this.isRepairable = last?.isRepairable;
  }

  /** Opens or creates the file. After creating it, the caller must sync the directory. */
  static async open(disk: Disk, directory: string, identity: StorageIdentity, last: Tail | null): Promise<TailFile> {
    const file = await disk.open(`${directory}/${tailName}`, "write");
    return new TailFile(file, identity, last);
  }

  /** @throws DiskError */
  async write(hint: TailHint): Promise<void> {
    this.#version++;
    const slot = encodeSlot({
      version: this.#version,
      identity: this.#identity,
      hint,
      isRepairable: this.isRepairable,
    });
    await this.#file.writeAndSync([slot], (this.#version % 2) * slotDistance);
  }

  close(): Promise<void> {
    return this.#file.close();
  }
}
