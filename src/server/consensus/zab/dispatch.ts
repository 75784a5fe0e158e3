/** Routes each message from a peer to its handler, and counts the messages that are dropped. */

import type { MemberId } from "../../../environment.ts";
import { unreachable } from "../../../errors.ts";
import { DecodeError } from "../bytes.ts";
import { dropMessage } from "../common/dropped-messages.ts";
import { isQuorumActive } from "../common/peer-health.ts";
import { onReadRequest, onReadResponse } from "../common/reads.ts";
import { isMember } from "../membership.ts";
import { onAck, onPropose } from "./broadcast.ts";
import { onAckEpoch, onFollowerInfo, onLeaderInfo, onNotificationAsLeader } from "./discovery.ts";
import { onNotification } from "./election.ts";
import { onPing, onPong } from "./heartbeat.ts";
import { decodeMessage, type Envelope, type Message } from "./messages.ts";
import type { ZabState } from "./state.ts";
import { onTimeoutNow } from "./transfer.ts";

/** Decodes a message, records the sender's priority and disk status, and dispatches it. */
export function onMessage(s: ZabState, from: MemberId, bytes: Uint8Array): void {
  let envelope: Envelope;
  let message: Message;
  try {
    ({ envelope, message } = decodeMessage(bytes));
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    return dropMessage(s, from, error.message);
  }
  if (from === s.id || from === 0n) {
    s.droppedMessages++;
    return;
  }
  recordPeerStatus(s, from, envelope);
  if (!dispatch(s, from, envelope, message)) s.droppedMessages++;
}

function recordPeerStatus(s: ZabState, from: MemberId, envelope: Envelope): void {
  const { priority } = envelope;
  if (s.priorities.get(from) !== priority && isMember(s.memberships.active, from)) s.priorities.set(from, priority);
  if (s.disconnected.size > 0) s.disconnected.delete(from);
  const p = s.leadership?.progress.get(from);
  if (p !== undefined) p.stalled = envelope.stalled;
}

/**
 * Returns false if the message was ignored because it is stale or its sender is unexpected. An ackEpoch, ack or pong is
 * ignored unless it was sent in this member's accepted epoch.
 */
function dispatch(s: ZabState, from: MemberId, envelope: Envelope, m: Message): boolean {
  switch (m.type) {
    case "propose":
      return onPropose(s, from, envelope, m);
    case "ping":
      return onPing(s, from, envelope, m);
    case "leaderInfo":
      return onLeaderInfo(s, from, envelope, m);
    case "notification":
      if (s.leadership !== null && (s.role === "candidate" || isQuorumActive(s, s.leadership))) {
        return onNotificationAsLeader(s, s.leadership, from, envelope, m);
      }
      return onNotification(s, from, envelope, m);
    case "followerInfo":
      return onFollowerInfo(s, from, envelope, m);
    case "timeoutNow":
      return onTimeoutNow(s, from, envelope.epoch);
    case "readRequest":
      onReadRequest(s, from, m.token, envelope);
      return true;
    case "readResponse":
      return onReadResponse(s, from, m.token, m.index, m.ok);
    case "ackEpoch":
      return envelope.epoch === s.epoch && onAckEpoch(s, from, envelope, m);
    case "ack":
      return envelope.epoch === s.epoch && onAck(s, from, envelope, m);
    case "pong":
      return envelope.epoch === s.epoch && onPong(s, from, envelope, m);
    default:
      return unreachable(m, "message");
  }
}
