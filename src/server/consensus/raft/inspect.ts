/**
 * Reads the fixed-size fields of Raft messages and hard state for the invariant checks, without decoding entries. See
 * messages.ts for the layouts. Messages are read in place, without a `ByteReader`, for speed: a simulation inspects
 * every message.
 */
import { DecodeError } from "../bytes.ts";
import type { EngineInspector, InspectedMessage, InspectedState } from "../inspect.ts";
import { decodeHardState } from "./hard-state.ts";
import { type Message, typeNumbers } from "./messages.ts";

const headerSize = 20;

/** Body size in bytes, up to the end of the last field that this module reads. */
const bodySizes: { readonly [T in Message["type"]]?: number } = {
  append: 32,
  appendResponse: 12,
  heartbeatResponse: 24,
  vote: 16,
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

function u32(bytes: Uint8Array, at: number): number {
  const low = (bytes[at] as number) | ((bytes[at + 1] as number) << 8);
  return (low | ((bytes[at + 2] as number) << 16) | ((bytes[at + 3] as number) << 24)) >>> 0;
}

function u53(bytes: Uint8Array, at: number): number {
  return u32(bytes, at) + u32(bytes, at + 4) * 4294967296;
}

function inspectMessage(bytes: Uint8Array): InspectedMessage | null {
  // Header offsets: type at 1, flags at 2, epoch at 12.
  const layout = layouts[bytes[1] ?? 0];
  if (layout === undefined || bytes.length < layout.size) return null;
  const { type } = layout;
  const flag = ((bytes[2] as number) & 1) !== 0;
  const epoch = u53(bytes, 12);
  const body = headerSize;
  const base = { type, epoch, vote: null, lastEntry: 0, durableIndex: 0, durableIndexEpoch: null, leaseDurationMs: 0 };
  switch (type) {
    case "append":
      // The previous index plus the entry count.
      return { ...base, lastEntry: u53(bytes, body + 4) + u32(bytes, body + 28) };
    case "appendResponse":
      // The flag is `ok`. The acknowledged index follows the session.
      return flag ? { ...base, durableIndex: u53(bytes, body + 4) } : base;
    case "heartbeatResponse":
      // The lease duration follows the session, the heartbeat round and the send time.
      return { ...base, leaseDurationMs: u32(bytes, body + 20) };
    case "vote":
      // The body is the index and the epoch of the candidate's last entry.
      return { ...base, vote: "sender", durableIndex: u53(bytes, body), durableIndexEpoch: u53(bytes, body + 8) };
    case "voteResponse":
      // The flag is `granted`.
      return flag ? { ...base, vote: "receiver" } : base;
    default:
      return base;
  }
}

function inspectState(bytes: Uint8Array): InspectedState | null {
  try {
    return decodeHardState(bytes);
  } catch (error) {
    if (error instanceof DecodeError) return null;
    throw error;
  }
}

export const raftInspector: EngineInspector = { message: inspectMessage, state: inspectState };
