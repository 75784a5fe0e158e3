/**
 * Zab as an `Engine` (../engine.ts): plugs its elections and replication into the step loop of
 * ../common/base-engine.ts. Reads, status, leadership transfer and membership checks are shared, in ../common/.
 *
 *     election.ts         phase 0: choose the member that prepares the next epoch
 *     discovery.ts        phase 1: a quorum accepts the epoch
 *     synchronisation.ts  phase 2: a quorum adopts the history
 *     broadcast.ts        phase 3: propose, acknowledge, commit
 *     heartbeat.ts        pings and loss detection
 *     sending.ts          the leader's messages, paced by progress.ts
 *     role.ts             following a leader, stepping down
 *     after-step.ts       follow-up work after each step
 *     dispatch.ts         routes incoming messages
 *
 * The implementation follows the published protocol (Junqueira, Reed, Serafini: Zab, DSN 2011, and the TLA+
 * specification in ZooKeeper's repository), not ZooKeeper's code. A zxid is a `Position`: its counter is the index
 * minus the index at which the epoch began. `Status.epoch` is the accepted epoch, which equals the current epoch once
 * the member has synchronised with its leader.
 *
 * Deviations from the paper are listed in docs/internals/divergence.md, and the proofs are in docs/internals/zab.md.
 */

import type { MemberId } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { BaseEngine, type Protocol, restoreState } from "../common/base-engine.ts";
import { formatId } from "../common/format-id.ts";
import { appendMembership, dropRemovedPeers } from "../common/joint-consensus.ts";
import { appendAsLeader } from "../common/log-updates.ts";
import { checkOptions } from "../common/options.ts";
import { type Sender, sendPaced } from "../common/pacing.ts";
import { isBlockedByStalledPeers, isQuorumActive } from "../common/peer-health.ts";
import { readsNeedRound } from "../common/reads.ts";
import { isOnlyVoter } from "../common/state.ts";
import { maybeTransferToPreferred, tickTransfer } from "../common/transfer.ts";
import type { EngineOptions, EngineStart } from "../engine.ts";
import { isJoint, isVoter } from "../membership.ts";
import { afterStep } from "./after-step.ts";
import { sendAcknowledgement } from "./broadcast.ts";
import { maybeCommit } from "./commit.ts";
import { countAcceptances } from "./discovery.ts";
import { onMessage } from "./dispatch.ts";
import { backOff, canCampaign, onLeaderLinkLost, onVoterLinkUp, startLooking, tickElection } from "./election.ts";
import { checkBasic, checkChange, PreviousState } from "./invariants.ts";
import { addPeer } from "./leadership.ts";
import type { Progress } from "./progress.ts";
import { recordLeaderContact, resetElectionTimeout, stepDown } from "./role.ts";
import { sendHeartbeats, sendLeaderInfo, sendPing, sendProposals, startHeartbeatRound } from "./sending.ts";
import { onSnapshotReceived, onSnapshotSent } from "./snapshot.ts";
import { defaultLimits, type Leadership, type ZabLimits, ZabState } from "./state.ts";
import { maybeBecomeLeader } from "./synchronisation.ts";
import { stepDownWithTransfer } from "./transfer.ts";

const protocol: Protocol<ZabState, Leadership, PreviousState> = {
  onMessage,
  onDurable,
  onSnapshotReceived,
  onSnapshotSent,
  onLinkLost,
  onLinkUp,
  onFrameProgress,
  onLeaderSuspected: (s, delayMs) => {
    s.earlyElectionAt ??= s.now + delayMs;
  },
  tickElection,
  tickLeader,
  onResume,
  resign: (s, leadership, reason) =>
    s.role === "leader" ? stepDownWithTransfer(s, leadership, reason) : stepDown(s, reason),
  propose: appendAsLeader,
  proposeMembership: (s, leadership, change, context) => appendMembership(s, leadership, change.next, context, addPeer),
  afterStep,
  checkBasic,
  checkChange,
  sendAcknowledgement,
  sendAsLeader,
  wakeTime,
};

export class Zab extends BaseEngine<ZabState, Leadership, PreviousState> {
  /**
   * @param start the state recovered from storage.
   * @param now the current time, as in `step`.
   * @throws QuorateError `CONFIG` for invalid options, or `CORRUPT` if the recovered state is not valid for Zab.
   */
  constructor(options: EngineOptions, start: EngineStart, now: number, limits: ZabLimits = defaultLimits) {
    checkOptions(options);
    checkLimits(limits);
    const s = restoreState(() => new ZabState(options, limits, start, now));
    resetElectionTimeout(s);
    // A single voter need not wait for the election timeout.
    if (isOnlyVoter(s)) s.electionDeadline = now;
    super(protocol, s, new PreviousState());
  }
}

function checkLimits({ entriesPerEpoch }: ZabLimits): void {
  if (Number.isSafeInteger(entriesPerEpoch) && entriesPerEpoch >= 2) return;
  const message = `entriesPerEpoch must be an integer of at least 2, got ${entriesPerEpoch}`;
  throw new QuorateError("CONFIG", GrpcStatus.invalidArgument, message);
}

/**
 * Returns the time at which deferred messages (entries or the commit index) or an early election are due, or null if
 * neither is scheduled. A leader or prospective leader schedules no wake-up for an early election.
 */
function wakeTime(s: ZabState): number | null {
  if (s.leadership !== null) return s.leadership.deferredSendAt;
  return s.earlyElectionAt !== null && s.earlyElectionAt > s.now ? s.earlyElectionAt : null;
}

function onResume(s: ZabState): void {
  s.electionDeadline = Math.max(s.electionDeadline, s.now + s.options.heartbeatIntervalMs);
  if (s.leadership !== null) sendHeartbeats(s, s.leadership);
}

function tickLeader(s: ZabState, leadership: Leadership): void {
  const { electionTimeoutMs } = s.options;
  if (leadership.phase === "discovery" && s.now >= s.electionDeadline)
    return abandonEpoch(s, `no quorum accepted epoch ${s.epoch}`);
  if (leadership.phase !== "discovery" && !isQuorumActive(s, leadership))
    return abandonEpoch(s, `no response from a quorum for ${electionTimeoutMs} ms`);
  if (leadership.phase === "broadcast") {
    if (isBlockedByStalledPeers(s, leadership)) {
      backOff(s);
      return abandonEpoch(s, "too many reachable peers have stalled disks");
    }
    tickTransfer(s, leadership);
    dropRemovedPeers(s, leadership);
  }
  if (s.now < leadership.nextHeartbeatAt) return;
  if (leadership.phase === "broadcast") maybeTransferToPreferred(s, leadership, isJoint(s.membership));
  sendHeartbeats(s, leadership);
}

/**
 * Abandons the epoch. A prospective leader also backs off from voting for itself. If this member can still campaign, it
 * starts an election immediately, which also notifies its followers. Otherwise it steps down.
 */
function abandonEpoch(s: ZabState, reason: string): void {
  if (s.role === "candidate") backOff(s);
  if (canCampaign(s)) startLooking(s, reason);
  else stepDown(s, reason);
}

function onDurable(s: ZabState): void {
  if (s.leadership === null) return;
  const { leadership } = s;
  if (leadership.phase === "discovery") countAcceptances(s, leadership);
  else if (leadership.phase === "synchronisation") maybeBecomeLeader(s, leadership);
  else maybeCommit(s, leadership);
}

function onLinkLost(s: ZabState, peer: MemberId): void {
  s.disconnected.add(peer);
  if (s.leadership !== null) {
    // In-flight messages may be lost. Send LEADERINFO until the peer reconnects and reports its history.
    const p = s.leadership.progress.get(peer);
    if (p?.isStreaming === true) p.becomeIdle();
  } else if (peer === s.joinedLeader && s.role === "follower") {
    onLeaderLinkLost(s);
  } else if (s.role === "preCandidate" && s.vote.leader === peer) {
    startLooking(s, `the link to ${formatId(peer)} was lost`);
  }
}

function onFrameProgress(s: ZabState, peer: MemberId, direction: "in" | "out"): void {
  if (direction === "in" && peer === s.joinedLeader && s.role === "follower" && !s.leaderLinkLost)
    recordLeaderContact(s, false);
}

function onLinkUp(s: ZabState, peer: MemberId): void {
  s.disconnected.delete(peer);
  const { leadership } = s;
  if (leadership !== null) {
    const p = leadership.progress.get(peer);
    if (p === undefined) return;
    if (p.state === "idle" && p.reportedLast === null) sendLeaderInfo(s, leadership, p);
    else if (p.incarnation !== 0) sendPing(s, leadership, p, { wantsResponse: true, expectedCount: 0 });
    return;
  }
  if (peer === s.joinedLeader) {
    s.leaderLinkLost = false;
    s.earlyElectionAt = null;
  }
  if (isVoter(s.memberships.active, peer)) onVoterLinkUp(s, peer);
}

/** Sends the pending messages of a leader or prospective leader at the end of an event-loop iteration. */
function sendAsLeader(s: ZabState, leadership: Leadership): void {
  if (leadership.phase === "discovery") return;
  if (readsNeedRound(s, leadership)) startHeartbeatRound(s, leadership);
  sendPaced(s, leadership, sender);
}

const sender: Sender<ZabState, Leadership, Progress> = {
  sendEntries: (s, p, leadership) => sendProposals(s, leadership, p),
  lacksCommit: (s, p) => p.sentCommit < s.commit && p.synced && p.state === "replicate",
  sendCommit: (s, p, leadership) => sendPing(s, leadership, p, { wantsResponse: false, expectedCount: 0 }),
};
