/**
 * Implements `Engine` (../engine.ts) for Multi-Paxos: plugs its elections and replication into the step loop of
 * ../common/base-engine.ts. Reads, status, leadership transfer and membership checks are shared, in ../common/.
 *
 *     election.ts         timeouts and pre-vote; eligibility.ts decides which members may campaign
 *     proposer.ts         phase 1; candidacy.ts collects the promises
 *     value-selection.ts  what a new leader proposes; monotonic-epochs.ts drops values that cannot have been chosen
 *     replication.ts      phase 2
 *     acceptor.ts         accepts values into slots; ballots.ts records each slot's round
 *     quorums.ts          the quorums of both phases
 *     heartbeat.ts        heartbeat rounds and retransmission
 *     sending.ts          the leader's messages, paced by progress.ts
 *     role.ts             following a leader, stepping down
 *     after-step.ts       follow-up work after each step
 *     dispatch.ts         routes incoming messages
 *
 * Differences from textbook Paxos (reasons and proofs are in docs/internals/paxos.md):
 * - Proposers share the round numbers. An acceptor promises each round to only one of them, so a round has at most one
 *   leader and its number identifies the ballot. A "heartbeat round" is unrelated: it is one broadcast of heartbeats.
 * - Slots are accepted in any order, but acknowledged and counted only once no gap precedes them. The reason is that
 *   storage may discard a log that does not connect to a received snapshot, and must not lose a slot that was counted.
 * - A value keeps the epoch in which it was first proposed. The replica requires that epochs never decrease along the
 *   decided slots. Values that would make them decrease cannot have been chosen, and are dropped.
 */

import type { MemberId } from "../../../environment.ts";
import { BaseEngine, type Protocol, restoreState } from "../common/base-engine.ts";
import { type Sender, sendPaced } from "../common/pacing.ts";
import { isBlockedByStalledPeers, isQuorumActive } from "../common/peer-health.ts";
import { readsNeedRound } from "../common/reads.ts";
import { isOnlyVoter } from "../common/state.ts";
import { maybeTransferToPreferred, tickTransfer } from "../common/transfer.ts";
import type { EngineOptions, EngineStart } from "../engine.ts";
import { isVoter } from "../membership.ts";
import { afterStep } from "./after-step.ts";
import { onMessage } from "./dispatch.ts";
import { onFrameProgress, onLeaderLinkLost, tickElection } from "./election.ts";
import { scheduleEarlyElection } from "./eligibility.ts";
import { checkBasic, checkChange, PreviousState } from "./invariants.ts";
import { hasPendingChange, proposeAsLeader } from "./leadership.ts";
import { checkPaxosOptions } from "./options.ts";
import type { Progress } from "./progress.ts";
import { onPromiseDurable } from "./proposer.ts";
import { dropRemovedPeers, proposeMembership } from "./reconfiguration.ts";
import { maybeDecide, sendAcknowledgement } from "./replication.ts";
import { becomeFollower, resetElectionTimeout } from "./role.ts";
import { decidedIndexFor, sendHeartbeat, sendValues, startHeartbeatRound } from "./sending.ts";
import { onSnapshotReceived, onSnapshotSent } from "./snapshot.ts";
import { type Leadership, PaxosState } from "./state.ts";
import { stepDownWithTransfer } from "./transfer.ts";

const protocol: Protocol<PaxosState, Leadership, PreviousState> = {
  onMessage,
  // Persist `decided`. Otherwise, after a restart, a new leader would have to resend all slots above the saved value,
  // or send a snapshot if it has trimmed them.
  onTrimmed: (s) => s.saveState(),
  onDurable,
  onSnapshotReceived,
  onSnapshotSent,
  onLinkLost,
  onLinkUp,
  onFrameProgress,
  onLeaderSuspected: scheduleEarlyElection,
  tickElection,
  tickLeader,
  onResume,
  resign: stepDownWithTransfer,
  propose: proposeAsLeader,
  proposeMembership,
  afterStep,
  checkBasic,
  checkChange,
  sendAcknowledgement,
  sendAsLeader,
  wakeTime,
};

export class Paxos extends BaseEngine<PaxosState, Leadership, PreviousState> {
  /**
   * @param start the state recovered from storage.
   * @param now the current time, as in `step`.
   * @throws QuorateError `CONFIG` for invalid options, `CORRUPT` if `start` was not written by a Paxos engine.
   */
  constructor(options: EngineOptions, start: EngineStart, now: number) {
    checkPaxosOptions(options);
    const s = restoreState(() => new PaxosState(options, start, now));
    resetElectionTimeout(s);
    // A single voter need not wait for the election timeout.
    if (isOnlyVoter(s)) s.electionDeadline = now;
    super(protocol, s, new PreviousState());
  }
}

/**
 * Returns the time at which a leader's deferred messages or an early election become due, or null if neither is
 * scheduled. A candidate schedules no wake-up for an early election.
 */
function wakeTime(s: PaxosState): number | null {
  if (s.leadership !== null) return s.leadership.deferredSendAt;
  return s.earlyElectionAt !== null && s.earlyElectionAt > s.now && s.role !== "candidate" ? s.earlyElectionAt : null;
}

/** After a process pause, a leader sends heartbeats, and other members allow time for one to arrive. */
function onResume(s: PaxosState): void {
  if (s.leadership === null) s.electionDeadline = Math.max(s.electionDeadline, s.now + s.options.heartbeatIntervalMs);
  else sendPeriodicHeartbeat(s, s.leadership);
}

function tickLeader(s: PaxosState, leadership: Leadership): void {
  if (!isQuorumActive(s, leadership)) {
    const { electionTimeoutMs } = s.options;
    return becomeFollower(s, s.round, 0n, `no response from a quorum for ${electionTimeoutMs} ms`);
  }
  if (isBlockedByStalledPeers(s, leadership))
    return stepDownWithTransfer(s, leadership, "too many reachable peers have stalled disks");
  tickTransfer(s, leadership);
  dropRemovedPeers(s, leadership);
  if (s.now < leadership.nextHeartbeatAt) return;
  maybeTransferToPreferred(s, leadership, hasPendingChange(s));
  sendPeriodicHeartbeat(s, leadership);
}

function sendPeriodicHeartbeat(s: PaxosState, leadership: Leadership): void {
  leadership.nextHeartbeatAt = s.now + s.options.heartbeatIntervalMs;
  startHeartbeatRound(s, leadership, true);
}

function onDurable(s: PaxosState): void {
  onPromiseDurable(s);
  if (s.leadership !== null) maybeDecide(s, s.leadership);
}

function onLinkLost(s: PaxosState, peer: MemberId): void {
  s.candidacy?.trafficAt.delete(peer);
  if (peer === s.proposer) s.proposerTrafficAt = Number.NEGATIVE_INFINITY;
  const p = s.leadership?.progress.get(peer);
  if (p !== undefined) {
    // Messages in flight may be lost. The next heartbeat response reports the peer's position.
    if (p.state === "replicate") p.becomeProbe();
  } else if (peer === s.leader && peer !== s.id) {
    onLeaderLinkLost(s);
  }
}

function onLinkUp(s: PaxosState, peer: MemberId): void {
  const { leadership } = s;
  if (leadership !== null) {
    const p = leadership.progress.get(peer);
    if (p === undefined) return;
    sendHeartbeat(s, leadership, p, true);
  } else if (peer === s.leader) {
    s.leaderLinkLost = false;
    s.earlyElectionAt = null;
  } else if (s.leader === 0n && isVoter(s.membership, peer)) {
    // A starting cluster need not wait for the election timeout. The delay lets an existing leader's heartbeat arrive
    // first.
    scheduleEarlyElection(s, s.options.heartbeatIntervalMs);
  }
}

/** Sends the leader's pending messages at the end of an event-loop iteration. */
function sendAsLeader(s: PaxosState, leadership: Leadership): void {
  if (readsNeedRound(s, leadership)) startHeartbeatRound(s, leadership, false);
  sendPaced(s, leadership, sender);
}

const sender: Sender<PaxosState, Leadership, Progress> = {
  sendEntries: sendValues,
  lacksCommit: (s, p) => p.sentCommit < decidedIndexFor(s, p) && p.state === "replicate",
  sendCommit: (s, p, leadership) => sendHeartbeat(s, leadership, p, false),
};
