/** Routes peer messages to their handlers, and drops invalid or stale ones. */

import type { MemberId } from "../../../environment.ts";
import { unreachable } from "../../../errors.ts";
import { DecodeError } from "../bytes.ts";
import { dropMessage } from "../common/dropped-messages.ts";
import { formatId } from "../common/format-id.ts";
import { onReadRequest, onReadResponse } from "../common/reads.ts";
import { isMember } from "../membership.ts";
import { decodeMessage } from "./codec.ts";
import { onPreVote, onPreVoteResponse } from "./election.ts";
import { canCampaign, scheduleEarlyElection } from "./eligibility.ts";
import { onHeartbeat, onHeartbeatResponse } from "./heartbeat.ts";
import type { Envelope, Message } from "./messages.ts";
import { onNack, onPrepare, onPromise } from "./proposer.ts";
import { onAccept, onAccepted } from "./replication.ts";
import { becomeFollower } from "./role.ts";
import type { PaxosState } from "./state.ts";
import { onTimeoutNow } from "./transfer.ts";

/**
 * Decodes a peer's message, records the sender's priority and disk state, and calls the handler. Drops the message if
 * it is malformed, has an invalid sender ID, or has a different phase 2 quorum size.
 */
export function onMessage(s: PaxosState, from: MemberId, bytes: Uint8Array): void {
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
  if (envelope.phase2 !== s.phase2) {
    return dropMessage(
      s,
      from,
      `flexibleQuorum.phase2 mismatch (peer: ${envelope.phase2 || "majority"}, local: ${s.phase2 || "majority"})`,
    );
  }
  recordPeerState(s, from, envelope);
  if (!dispatch(s, from, envelope, message)) s.droppedMessages++;
}

function recordPeerState(s: PaxosState, from: MemberId, envelope: Envelope): void {
  const { priority } = envelope;
  if (s.priorities.get(from) !== priority && isMember(s.membership, from)) s.priorities.set(from, priority);
  const p = s.leadership?.progress.get(from);
  if (p !== undefined) p.stalled = envelope.stalled;
}

/** Returns false if the message was ignored, because it was stale or came from an unexpected sender. */
function dispatch(s: PaxosState, from: MemberId, envelope: Envelope, m: Message): boolean {
  const { round, incarnation, untrusted } = envelope;
  switch (m.type) {
    case "accept":
      return onAccept(s, from, round, m);
    case "heartbeat":
      return onHeartbeat(s, from, round, m);
    case "preVote":
      onPreVote(s, from, envelope, m.firstSlot);
      return true;
    case "prepare":
      onPrepare(s, from, envelope, m);
      return true;
    case "timeoutNow":
      return onTimeoutNow(s, from, round);
    case "readRequest":
      onReadRequest(s, from, m.token, { epoch: round, incarnation, untrusted });
      return true;
    case "readResponse":
      return onReadResponse(s, from, m.token, m.index, m.ok);
    case "accepted":
    case "heartbeatResponse":
    case "preVoteResponse":
    case "promise":
    case "nack":
      break;
    default:
      return unreachable(m, "message");
  }
  if (round > s.round) return onHigherRound(s, from, round);
  if (m.type === "preVoteResponse") return onPreVoteResponse(s, from, m.requestedRound, m.granted);
  if (m.type === "nack") return onNack(s, from, m.requestedRound);
  if (round < s.round) return false;
  switch (m.type) {
    case "accepted":
      return onAccepted(s, from, incarnation, untrusted, m);
    case "heartbeatResponse":
      return onHeartbeatResponse(s, from, incarnation, untrusted, m);
    case "promise":
      return onPromise(s, from, envelope, m);
    default:
      return unreachable(m, "response");
  }
}

/**
 * Handles a response from a higher round. If the sender is a member, this member adopts that round, so that a peer
 * whose round ran ahead can rejoin the cluster. A response from a non-member is ignored. A leader that is deposed in
 * this way campaigns again soon, unless it was transferring leadership. This keeps the outage short, because
 * leader stickiness does not make followers reject their own leader (see `isBoundToLeader`).
 */
function onHigherRound(s: PaxosState, from: MemberId, round: number): boolean {
  if (!isMember(s.membership, from) && !isMember(s.memberships.active, from)) return false;
  const wasDeposed = s.leadership !== null && s.leadership.transfer === null;
  becomeFollower(s, round, 0n, `${formatId(from)} promised round ${round}`);
  if (wasDeposed && canCampaign(s)) scheduleEarlyElection(s, 0);
  return true;
}
