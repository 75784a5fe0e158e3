/** Routes each message from a peer to its handler, and drops messages that are invalid or obsolete. */

import type { MemberId } from "../../../environment.ts";
import { unreachable } from "../../../errors.ts";
import { DecodeError } from "../bytes.ts";
import { dropMessage } from "../common/dropped-messages.ts";
import { formatId } from "../common/format-id.ts";
import { onReadRequest, onReadResponse } from "../common/reads.ts";
import { isMember } from "../membership.ts";
import {
  canCampaign,
  onPreVote,
  onPreVoteResponse,
  onVote,
  onVoteResponse,
  scheduleEarlyElection,
} from "./election.ts";
import { onHeartbeat, onHeartbeatResponse } from "./heartbeat.ts";
import { decodeMessage, type Envelope, type Message } from "./messages.ts";
import { onAppend, onAppendResponse } from "./replication.ts";
import { becomeFollower } from "./role.ts";
import type { RaftState } from "./state.ts";
import { onTimeoutNow } from "./transfer.ts";

/**
 * Decodes a message from a peer, records the sender's priority and disk state, and dispatches the message. Drops it if
 * it is malformed or has an invalid sender ID.
 */
export function onMessage(s: RaftState, from: MemberId, bytes: Uint8Array): void {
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
  recordPeerState(s, from, envelope);
  if (!dispatch(s, from, envelope, message)) s.droppedMessages++;
}

function recordPeerState(s: RaftState, from: MemberId, envelope: Envelope): void {
  const { priority } = envelope;
  if (s.priorities.get(from) !== priority && isMember(s.memberships.active, from)) s.priorities.set(from, priority);
  const p = s.leadership?.progress.get(from);
  if (p !== undefined) p.stalled = envelope.stalled;
}

/** Returns false if the message was dropped, for example because it is stale or its sender is not a member. */
function dispatch(s: RaftState, from: MemberId, envelope: Envelope, m: Message): boolean {
  const { epoch, incarnation, untrusted } = envelope;
  switch (m.type) {
    case "append":
      return onAppend(s, from, epoch, m);
    case "heartbeat":
      return onHeartbeat(s, from, epoch, m);
    case "preVote":
      onPreVote(s, from, envelope, m);
      return true;
    case "vote":
      onVote(s, from, envelope, m);
      return true;
    case "timeoutNow":
      return onTimeoutNow(s, from, epoch);
    case "readRequest":
      onReadRequest(s, from, m.token, envelope);
      return true;
    case "readResponse":
      return onReadResponse(s, from, m.token, m.index, m.ok);
    case "appendResponse":
    case "heartbeatResponse":
    case "preVoteResponse":
    case "voteResponse":
      break;
    default:
      return unreachable(m, "message");
  }
  if (epoch > s.epoch) return onHigherEpoch(s, from, epoch);
  if (m.type === "preVoteResponse") return onPreVoteResponse(s, from, m.proposedEpoch, m.granted);
  if (epoch < s.epoch) return false;
  switch (m.type) {
    case "appendResponse":
      return onAppendResponse(s, from, incarnation, untrusted, m);
    case "heartbeatResponse":
      return onHeartbeatResponse(s, from, incarnation, untrusted, m);
    case "voteResponse":
      return onVoteResponse(s, from, epoch, m.granted);
    default:
      return unreachable(m, "response");
  }
}

/**
 * Handles a response from a higher epoch. If the sender is a member, this member becomes a follower in that epoch, so
 * that a peer whose epoch ran ahead can rejoin the cluster. Responses from non-members, such as removed members,
 * are ignored.
 *
 * A deposed leader schedules an early election, which keeps the outage short. A leader that was transferring leadership
 * does not, because the higher epoch probably belongs to the election that it requested, which it must not
 * disrupt.
 */
function onHigherEpoch(s: RaftState, from: MemberId, epoch: number): boolean {
  if (!isMember(s.memberships.active, from)) return false;
  const wasDeposed = s.leadership !== null && s.leadership.transfer === null;
  becomeFollower(s, epoch, 0n, `${formatId(from)} is in epoch ${epoch}`);
  if (wasDeposed && canCampaign(s)) scheduleEarlyElection(s, 0);
  return true;
}
