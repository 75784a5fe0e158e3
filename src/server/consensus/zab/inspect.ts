/**
 * Decodes the fixed fields of Zab messages and hard state for the invariant checkers. Entries are skipped. The layouts
 * are in messages.ts. Fields are read in place, without allocating a reader, because a simulation inspects every
 * message twice.
 *
 * Accepting an epoch corresponds to a vote in other protocols. An ackEpoch with `countsTowardQuorum` set is a vote for
 * its receiver, and a prospective leader's leaderInfo is a vote for its sender.
 */
import { DecodeError } from "../bytes.ts";
import type { EngineInspector, InspectedMessage, InspectedState } from "../inspect.ts";
import { decodeHardState } from "./hard-state.ts";
import { headerSize, type Message, typeNumbers } from "./messages.ts";

/** The body size of each message type, up to the last field that is read here. */
const bodySizes: { readonly [T in Message["type"]]?: number } = {
  ackEpoch: 28,
  propose: 44,
  ack: 12,
  pong: 24,
};

interface Layout {
  readonly type: Message["type"];
  readonly size: number;
}

/** Indexed by message type number. */
const layouts: (Layout | undefined)[] = [];
for (const type of Object.keys(typeNumbers) as Message["type"][]) {
  layouts[typeNumbers[type]] = { type, size: headerSize + (bodySizes[type] ?? 0) };
}

function readU32(bytes: Uint8Array, offset: number): number {
  const low = (bytes[offset] as number) | ((bytes[offset + 1] as number) << 8);
  return (low | ((bytes[offset + 2] as number) << 16) | ((bytes[offset + 3] as number) << 24)) >>> 0;
}

function readU53(bytes: Uint8Array, offset: number): number {
  return readU32(bytes, offset) + readU32(bytes, offset + 4) * 4294967296;
}

function inspectMessage(bytes: Uint8Array): InspectedMessage | null {
  // Header offsets: 1 is the type, 2 the flags, 3 the sender flags and 12 the epoch.
  const layout = layouts[bytes[1] ?? 0];
  if (layout === undefined || bytes.length < layout.size) return null;
  const { type } = layout;
  // Flag 1 is `countsTowardQuorum` in an ackEpoch and `ok` in an ack.
  const flag = ((bytes[2] as number) & 1) !== 0;
  const isEstablishedLeader = ((bytes[3] as number) & 4) !== 0;
  const epoch = readU53(bytes, 12);
  const bodyOffset = headerSize;
  const fields = {
    type,
    epoch,
    vote: null,
    lastEntry: 0,
    durableIndex: 0,
    durableIndexEpoch: null,
    leaseDurationMs: 0,
  };
  switch (type) {
    case "leaderInfo":
      return isEstablishedLeader ? fields : { ...fields, vote: "sender" };
    case "ackEpoch": {
      // The last entry's epoch and index follow the session (4 bytes) and the current epoch (8 bytes).
      const vote = flag ? "receiver" : null;
      return {
        ...fields,
        vote,
        durableIndexEpoch: readU53(bytes, bodyOffset + 12),
        durableIndex: readU53(bytes, bodyOffset + 20),
      };
    }
    case "propose":
      // The previous index plus the entry count.
      return { ...fields, lastEntry: readU53(bytes, bodyOffset + 16) + readU32(bytes, bodyOffset + 40) };
    case "ack":
      // The index follows the session (4 bytes).
      return flag ? { ...fields, durableIndex: readU53(bytes, bodyOffset + 4) } : fields;
    case "pong":
      // The lease duration follows the session (4 bytes), the heartbeat round (8) and the send time (8).
      return { ...fields, leaseDurationMs: readU32(bytes, bodyOffset + 20) };
    default:
      return fields;
  }
}

function inspectState(bytes: Uint8Array): InspectedState | null {
  try {
    const { acceptedEpoch, acceptedFrom, leaseDurationMs } = decodeHardState(bytes);
    return { epoch: acceptedEpoch, vote: acceptedFrom, leaseDurationMs };
  } catch (error) {
    if (error instanceof DecodeError) return null;
    throw error;
  }
}

export const zabInspector: EngineInspector = { message: inspectMessage, state: inspectState };
