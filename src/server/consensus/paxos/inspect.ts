/**
 * Reads the fixed-size fields of Paxos messages and hard state for the invariant checks, without decoding values. See
 * messages.ts for the layouts. Messages are read in place, without a `ByteReader`, because a simulation inspects each
 * one twice.
 */
import { DecodeError } from "../bytes.ts";
import type { EngineInspector, InspectedMessage, InspectedState } from "../inspect.ts";
import { decodeHardState } from "./hard-state.ts";
import { headerSize, type Message, typeNumbers } from "./messages.ts";

/** Byte offset of the round in the message header. */
const roundOffset = 14;

/** Body size in bytes, up to the end of the last field that this module reads. */
const bodySizes: { readonly [T in Message["type"]]?: number } = {
  accept: 24,
  accepted: 12,
  heartbeatResponse: 24,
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

function u32(bytes: Uint8Array, offset: number): number {
  const low = (bytes[offset] as number) | ((bytes[offset + 1] as number) << 8);
  return (low | ((bytes[offset + 2] as number) << 16) | ((bytes[offset + 3] as number) << 24)) >>> 0;
}

function u53(bytes: Uint8Array, offset: number): number {
  return u32(bytes, offset) + u32(bytes, offset + 4) * 4294967296;
}

function inspectMessage(bytes: Uint8Array): InspectedMessage | null {
  const layout = layouts[bytes[1] ?? 0];
  if (layout === undefined || bytes.length < layout.size) return null;
  const { type } = layout;
  const epoch = u53(bytes, roundOffset);
  const body = headerSize;
  const base = { type, epoch, vote: null, lastEntry: 0, durableIndex: 0, durableIndexEpoch: null, leaseDurationMs: 0 };
  switch (type) {
    case "accept":
      // The first slot is at body offset 4, and the entry count at 20.
      return { ...base, lastEntry: u53(bytes, body + 4) + u32(bytes, body + 20) - 1 };
    case "accepted":
      // `lastContiguous` follows the 4-byte session.
      return { ...base, durableIndex: u53(bytes, body + 4) };
    case "heartbeatResponse":
      // The lease duration follows the session, the sequence number and the send time.
      return { ...base, leaseDurationMs: u32(bytes, body + 20) };
    case "prepare":
      return { ...base, vote: "sender" };
    case "promise":
      return { ...base, vote: "receiver" };
    default:
      return base;
  }
}

function inspectState(bytes: Uint8Array): InspectedState | null {
  try {
    const { round, proposer, leaseDurationMs } = decodeHardState(bytes);
    return { epoch: round, vote: proposer, leaseDurationMs };
  } catch (error) {
    if (error instanceof DecodeError) return null;
    throw error;
  }
}

export const paxosInspector: EngineInspector = { message: inspectMessage, state: inspectState };
