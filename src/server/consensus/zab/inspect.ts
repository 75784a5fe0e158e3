/**
 * Decodes the fixed fields of Zab messages and hard state for the invariant checkers. Entries are skipped. The layouts
 * are in messages.ts. Fields are read in place, without allocating a reader, because a simulation inspects every
 * message twice.
 *
 * Accepting an epoch corresponds to a vote in other protocols. An ackEpoch with `countsTowardQuorum` set is a vote for its
 * receiver, and a prospective leader's leaderInfo is a vote for its sender.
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

function u32(bytes: Uint8Array, at: number): number {
  const low = (bytes[at] as number) | ((bytes[at + 1] as number) << 8);
  return (low | ((bytes[at + 2] as number) << 16) | ((bytes[at + 3] as number) << 24)) >>> 0;
}

function u53(bytes: Uint8Array, at: number): number {
  return u32(bytes, at) + u32(bytes, at + 4) * 4294967296;
}

function inspectMessage(bytes: Uint8Array): InspectedMessage | null {
  const layout = layouts[bytes[1] ?? 0];
  if (layout === undefined || bytes.length < layout.size) return null;
  const { type } = layout;
  const flag = ((bytes[2] as number) & 1) !== 0;
  const isEstablishedLeader = ((bytes[3] as number) & 4) !== 0;
  const epoch = u53(bytes, 12);
  const body = headerSize;
  const fields = { type, epoch, vote: null, lastEntry: 0, durableIndex: 0, durableIndexEpoch: null, promiseMs: 0 };
  switch (type) {
    case "leaderInfo":
      return isEstablishedLeader ? fields : { ...fields, vote: "sender" };
    case "ackEpoch": {
      const vote = flag ? "receiver" : null;
      return { ...fields, vote, durableIndexEpoch: u53(bytes, body + 12), durableIndex: u53(bytes, body + 20) };
    }
    case "propose":
      return { ...fields, lastEntry: u53(bytes, body + 16) + u32(bytes, body + 40) };
    case "ack":
      return flag ? { ...fields, durableIndex: u53(bytes, body + 4) } : fields;
    case "pong":
      return { ...fields, promiseMs: u32(bytes, body + 20) };
    default:
      return fields;
  }
}

function inspectState(bytes: Uint8Array): InspectedState | null {
  try {
    const { acceptedEpoch, acceptedFrom, promiseMs } = decodeHardState(bytes);
    return { epoch: acceptedEpoch, vote: acceptedFrom, promiseMs };
  } catch (error) {
    if (error instanceof DecodeError) return null;
    throw error;
  }
}

export const zabInspector: EngineInspector = { message: inspectMessage, state: inspectState };
