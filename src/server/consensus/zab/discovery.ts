/**
 * Phase 1, discovery: the prospective leader obtains a new epoch and verifies that no member of a quorum has a later
 * history.
 *
 *     prospective leader                             follower
 *       e' = highest accepted epoch of the members that voted for it + 1
 *       accepts e' itself, durably
 *       LEADERINFO(e') ────────────────────────────▶ accepts e' if above its accepted epoch and it has no live leader
 *                                                    persists the accepted epoch and its proposer
 *       a quorum: synchronisation  ◀──────────────── ACKEPOCH(current epoch, last zxid)
 *
 * After accepting an epoch, a follower acknowledges nothing from earlier epochs. Any entry that those epochs still
 * commit is therefore in the history of some member of the quorum. If a member has a later history than the prospective
 * leader, the prospective leader gives up so that this member can lead.
 *
 * A member accepts an epoch from only one prospective leader, and persists that leader's ID. ZooKeeper persists only
 * the epoch, so a ZooKeeper follower's response to a repeated LEADERINFO does not count towards the quorum. Here the
 * proposer is known, so a repeated request gets the same response.
 *
 * An established leader also sends LEADERINFO, to admit a late joiner. The response does not count towards a quorum,
 * and the joiner records no proposer for the epoch.
 */

import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { recordTrust } from "../common/peer-health.ts";
import { allMembers, hasQuorum, isMember, voteOutcome } from "../membership.ts";
import { backOff, canCampaign, isBoundToLeader, sendCurrentLeader, startLooking } from "./election.ts";
import { compareHistories, describeHistory } from "./history.ts";
import { newLeadership, newProgress } from "./leadership.ts";
import type { AckEpoch, Envelope, FollowerInfo, Notification } from "./messages.ts";
import { onPeerRestarted } from "./peer-health.ts";
import type { Progress } from "./progress.ts";
import {
  acceptEpoch,
  endLeadership,
  joinLeader,
  recordLeaderContact,
  resetElectionTimeout,
  setLeader,
  stepDown,
} from "./role.ts";
import { sendLeaderInfo, sendPing } from "./sending.ts";
import type { Leadership, ZabState } from "./state.ts";
import { startSession, startSynchronisation } from "./synchronisation.ts";

// The prospective leader's side.

/**
 * Starts preparing `epoch` as its prospective leader. `isTransfer` is true if the current leader requested a
 * leadership transfer.
 */
export function startDiscovery(s: ZabState, epoch: number, isTransfer: boolean, reason: string): void {
  endLeadership(s, reason);
  acceptEpoch(s, epoch, s.id);
  s.role = "candidate";
  s.joinedLeader = 0n;
  s.stream = null;
  s.earlyElectionAt = null;
  setLeader(s, 0n);
  resetElectionTimeout(s);
  const leadership = newLeadership(s, isTransfer);
  s.leadership = leadership;
  for (const id of allMembers(s.memberships.active)) {
    if (id !== s.id) leadership.progress.set(id, newProgress(s, leadership, id));
  }
  s.notice("info", `preparing epoch ${epoch}: ${reason}`, { round: s.round });
  for (const p of leadership.progress.values()) sendLeaderInfo(s, leadership, p);
}

/**
 * Starts synchronisation if a quorum has accepted the epoch, or a new election if no quorum is possible. This member's
 * own acceptance counts once it is durable.
 */
export function countAcceptances(s: ZabState, leadership: Leadership): void {
  if (leadership.phase !== "discovery") return;
  const ownAcceptance = s.writes.durable >= leadership.epochWriteNumber ? true : null;
  const accepted = (id: MemberId): boolean | null =>
    id === s.id ? ownAcceptance : (leadership.acceptances.get(id) ?? null);
  const outcome = voteOutcome(s.memberships.active, accepted);
  if (outcome === "lost") {
    backOff(s);
    startLooking(s, `too many voters rejected epoch ${s.epoch}`);
  } else if (outcome === "won") {
    assert(
      hasQuorum(s.memberships.active, (id) => accepted(id) === true),
      "the epoch was not accepted by a quorum",
    );
    startSynchronisation(s, leadership);
  }
}

/** Handles ACKEPOCH. During discovery it may count as an acceptance. Later it starts a session with an idle peer. */
export function onAckEpoch(s: ZabState, from: MemberId, envelope: Envelope, m: AckEpoch): boolean {
  const { leadership } = s;
  const p = leadership?.progress.get(from);
  if (leadership === null || p === undefined || m.session !== p.session) return false;
  p.lastResponseAt = s.now;
  if (p.incarnation !== 0 && p.incarnation !== envelope.incarnation) {
    onPeerRestarted(s, leadership, p);
    return false;
  }
  p.incarnation = envelope.incarnation;
  recordTrust(s, leadership, p, envelope.untrusted);
  detectLostData(s, p, m);
  if (leadership.phase === "discovery") return onAcceptance(s, leadership, p, m);
  if (p.state === "idle") startSession(s, leadership, p, m.history.last);
  return true;
}

/** Counts an ACKEPOCH that is eligible for the quorum, or gives up the epoch if its sender has a later history. */
function onAcceptance(s: ZabState, leadership: Leadership, p: Progress, m: AckEpoch): boolean {
  p.reportedLast = m.history.last;
  if (!m.countsTowardQuorum || p.untrusted) return true;
  if (compareHistories(m.history, s.history) > 0) {
    startLooking(s, `${formatId(p.id)} has a later history: ${describeHistory(m.history)}`);
    return true;
  }
  leadership.acceptances.set(p.id, true);
  countAcceptances(s, leadership);
  return true;
}

/** Marks a restarted peer, and logs a warning, if its log ends before an entry that it had acknowledged. */
function detectLostData(s: ZabState, p: Progress, { history }: AckEpoch): void {
  const { index } = history.last;
  if (p.lostData || p.match > 0 || index >= p.matchBeforeRestart) return;
  p.lostData = true;
  s.notice(
    "warn",
    `${formatId(p.id)} restarted without entries it had acknowledged: its disk was wiped or rolled back`,
    {
      peer: formatId(p.id),
      acknowledged: p.matchBeforeRestart,
      lastIndex: index,
    },
  );
}

/**
 * Handles an election notification on a prospective leader, or on a leader that is in contact with a quorum. The
 * notification does not make this member step down. A sender in the LOOKING state is invited to join, and a sender that
 * follows another leader counts as a refusal.
 */
export function onNotificationAsLeader(
  s: ZabState,
  leadership: Leadership,
  from: MemberId,
  envelope: Envelope,
  m: Notification,
): boolean {
  if (envelope.untrusted) return false;
  if (!m.hasLeader) return onJoinRequest(s, leadership, from, envelope, 0);
  return m.vote.leader !== s.id && onEpochRejected(s, leadership, from);
}

/**
 * Records that a member refuses the epoch being prepared. Returns false if discovery is over or the member has already
 * responded.
 */
function onEpochRejected(s: ZabState, leadership: Leadership, from: MemberId): boolean {
  if (leadership.phase !== "discovery" || leadership.acceptances.has(from)) return false;
  leadership.acceptances.set(from, false);
  countAcceptances(s, leadership);
  return true;
}

/** Handles FOLLOWERINFO: the sender either asks to join or refuses this epoch. */
export function onFollowerInfo(s: ZabState, from: MemberId, envelope: Envelope, m: FollowerInfo): boolean {
  const { leadership } = s;
  if (leadership === null) {
    if (m.rejected || s.leader === 0n || s.leader === from) return false;
    sendCurrentLeader(s, from);
    return true;
  }
  if (envelope.epoch > s.epoch) {
    // The sender has accepted a later epoch. Either that epoch has a leader, or only the sender accepted it and needs a
    // higher epoch to rejoin, because it rejects all messages of this epoch.
    if (!isMember(s.memberships.active, from)) return false;
    const reason = `${formatId(from)} has accepted epoch ${envelope.epoch}`;
    // During a leadership transfer the later epoch is the expected one, and starting an election would undo the
    // transfer.
    if (canCampaign(s) && leadership.transfer === null) startLooking(s, reason);
    else stepDown(s, reason);
    return true;
  }
  if (m.rejected) return onEpochRejected(s, leadership, from);
  return onJoinRequest(s, leadership, from, envelope, m.session);
}

/**
 * Sends LEADERINFO to a late joiner or a restarted follower. Pings any other follower that has started looking, so that
 * it resumes its stream. Returns false if the sender is not a tracked peer. The request does not prove that the sender
 * receives this member's messages, so `lastResponseAt` is not updated.
 */
function onJoinRequest(
  s: ZabState,
  leadership: Leadership,
  from: MemberId,
  envelope: Envelope,
  session: number,
): boolean {
  const p = leadership.progress.get(from);
  if (p === undefined) return false;
  if (p.state === "idle") sendLeaderInfo(s, leadership, p);
  else if (envelope.incarnation !== p.incarnation && session === p.session) onPeerRestarted(s, leadership, p);
  // The sender may have restarted. If so, it sees that the ping is for another incarnation and replies with
  // FOLLOWERINFO.
  else sendPing(s, leadership, p, { wantsResponse: true, expectedCount: 0 });
  return true;
}

// The follower's side.

/** Handles LEADERINFO: joins the sender's epoch and replies with ACKEPOCH, or refuses the epoch. */
export function onLeaderInfo(
  s: ZabState,
  from: MemberId,
  { epoch, isEstablishedLeader }: Envelope,
  m: { readonly session: number; readonly transfer: boolean },
): boolean {
  const joined = s.leadership === null && s.joinedLeader === from && s.epoch === epoch;
  if (!joined && !canJoin(s, from, epoch, isEstablishedLeader, m.transfer)) return rejectEpoch(s, from, epoch);
  if (!joined)
    joinLeader(
      s,
      from,
      `${formatId(from)} ${isEstablishedLeader ? "is the leader of" : "is preparing"} epoch ${epoch}`,
    );
  if (epoch > s.epoch) acceptEpoch(s, epoch, isEstablishedLeader ? 0n : from);
  recordLeaderContact(s, isEstablishedLeader);
  const countsTowardQuorum = !isEstablishedLeader && s.acceptedFrom === from;
  s.send(from, { type: "ackEpoch", session: m.session, history: s.history, countsTowardQuorum }, s.barrier);
  return true;
}

/** Returns true if this member may join `epoch` under the sender. */
function canJoin(s: ZabState, from: MemberId, epoch: number, isEstablishedLeader: boolean, transfer: boolean): boolean {
  if (epoch < s.epoch) return false;
  // An epoch has only one established leader, so join that leader even if this member accepted the epoch from another
  // candidate.
  if (isEstablishedLeader)
    return epoch > s.epoch || (s.leadership === null && s.leader === 0n) || s.role === "candidate";
  if (epoch === s.epoch) return s.acceptedFrom === from && s.joinedLeader === 0n && s.leadership === null;
  // A transfer overrides leader stickiness and lease promises, because the current leader requested it.
  return !s.untrusted && (transfer || !isBoundToLeader(s, from));
}

function rejectEpoch(s: ZabState, from: MemberId, epoch: number): boolean {
  if (epoch > s.epoch) sendCurrentLeader(s, from);
  else s.send(from, { type: "followerInfo", session: 0, rejected: true });
  return true;
}

/**
 * Handles a message from an epoch or leader that this member has not joined. Replies with FOLLOWERINFO, to refuse an
 * older epoch or to ask to join. Returns false if the message is ignored.
 */
export function onUnexpectedLeaderMessage(
  s: ZabState,
  from: MemberId,
  { epoch, isEstablishedLeader }: Envelope,
  session: number,
): boolean {
  if (epoch < s.epoch) {
    s.send(from, { type: "followerInfo", session, rejected: true });
    return true;
  }
  if (!isEstablishedLeader && (epoch > s.epoch || s.acceptedFrom !== from || s.leadership !== null)) return false;
  if (epoch === s.epoch && s.leader !== 0n && s.leader !== from) return false;
  s.send(from, { type: "followerInfo", session, rejected: false });
  return true;
}
