/**
 * Implements `Engine` (../engine.ts) for Raft: plugs its elections and replication into the step loop of
 * ../common/base-engine.ts. Reads, status, leadership transfer and membership checks are shared, in ../common/.
 *
 * `epoch` is what the Raft paper calls the "term". This code uses `epoch` because the Raft, Paxos and Zab engines share
 * code.
 *
 *     election.ts         pre-vote and vote
 *     replication.ts      appends, acknowledgements, the commit rule
 *     heartbeat.ts        heartbeat rounds
 *     sending.ts          the leader's messages, with flow control from progress.ts
 *     role.ts             following a leader, stepping down
 *     snapshot.ts         catch-up by snapshot
 *     transfer.ts         resignation, and the target's side of a leadership transfer
 *     after-step.ts       follow-up work after each step
 *     dispatch.ts         routes incoming messages
 *
 * Differences from the paper and the thesis are listed in docs/internals/divergence.md. The proofs are in
 * docs/internals/raft.md.
 */

import type { MemberId } from "../../../environment.ts";
import { BaseEngine, type Protocol, restoreState } from "../common/base-engine.ts";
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
import { onMessage } from "./dispatch.ts";
import { onLeaderLinkLost, onVoteDurable, scheduleEarlyElection, tickElection } from "./election.ts";
import { checkBasic, checkChange, PreviousState } from "./invariants.ts";
import { addPeer } from "./leadership.ts";
import type { Progress } from "./progress.ts";
import { maybeCommit, sendAcknowledgement } from "./replication.ts";
import { becomeFollower, onLeaderMessage, resetElectionTimeout } from "./role.ts";
import { sendAppends, sendHeartbeat, startHeartbeatRound } from "./sending.ts";
import { onSnapshotReceived, onSnapshotSent } from "./snapshot.ts";
import { type Leadership, RaftState } from "./state.ts";
import { stepDownWithTransfer } from "./transfer.ts";

const protocol: Protocol<RaftState, Leadership, PreviousState> = {
  onMessage,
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
  propose: appendAsLeader,
  proposeMembership: (s, leadership, change, context) => appendMembership(s, leadership, change.next, context, addPeer),
  afterStep,
  checkBasic,
  checkChange,
  sendAcknowledgement,
  sendAsLeader,
  wakeTime,
};

export class Raft extends BaseEngine<RaftState, Leadership, PreviousState> {
  /**
   * @param start the state recovered from storage.
   * @param now the current time, as in `step`.
   * @throws QuorateError `CONFIG` for invalid options, `CORRUPT` if `start` was not written by a Raft engine.
   */
  constructor(options: EngineOptions, start: EngineStart, now: number) {
    checkOptions(options);
    const s = restoreState(() => new RaftState(options, start, now));
    resetElectionTimeout(s);
    // A single voter need not wait for the election timeout.
    if (isOnlyVoter(s)) s.electionDeadline = now;
    super(protocol, s, new PreviousState());
  }
}

/**
 * Returns the time at which a leader's deferred messages or an early election are due, or null if neither is scheduled.
 * A candidate schedules no wake-up for an early election.
 */
function wakeTime(s: RaftState): number | null {
  if (s.leadership !== null) return s.leadership.deferredSendAt;
  return s.earlyElectionAt !== null && s.earlyElectionAt > s.now && s.role !== "candidate" ? s.earlyElectionAt : null;
}

/** After a process pause, a leader sends heartbeats, and any other member allows time for one to arrive. */
function onResume(s: RaftState): void {
  if (s.leadership === null) s.electionDeadline = Math.max(s.electionDeadline, s.now + s.options.heartbeatIntervalMs);
  else broadcastHeartbeat(s, s.leadership);
}

function tickLeader(s: RaftState, leadership: Leadership): void {
  if (!isQuorumActive(s, leadership)) {
    const { electionTimeoutMs } = s.options;
    return becomeFollower(s, s.epoch, 0n, `no response from a quorum for ${electionTimeoutMs} ms`);
  }
  if (isBlockedByStalledPeers(s, leadership))
    return stepDownWithTransfer(s, leadership, "too many reachable peers have stalled disks");
  tickTransfer(s, leadership);
  dropRemovedPeers(s, leadership);
  if (s.now < leadership.nextHeartbeatAt) return;
  maybeTransferToPreferred(s, leadership, isJoint(s.membership));
  broadcastHeartbeat(s, leadership);
}

function broadcastHeartbeat(s: RaftState, leadership: Leadership): void {
  leadership.nextHeartbeatAt = s.now + s.options.heartbeatIntervalMs;
  startHeartbeatRound(s, leadership);
}

function onDurable(s: RaftState): void {
  onVoteDurable(s);
  if (s.leadership !== null) maybeCommit(s, s.leadership);
}

function onLinkLost(s: RaftState, peer: MemberId): void {
  const p = s.leadership?.progress.get(peer);
  if (p !== undefined) {
    // Messages in flight are lost. Replication resumes on the next heartbeat response or when the link is restored.
    if (p.state === "replicate") p.becomeProbe(p.match + 1);
    p.paused = true;
  } else if (peer === s.leader && peer !== s.id) {
    onLeaderLinkLost(s);
  }
}

function onFrameProgress(s: RaftState, peer: MemberId, direction: "in" | "out"): void {
  if (direction === "in" && peer === s.leader && !s.leaderLinkLost) onLeaderMessage(s, peer, s.epoch);
}

function onLinkUp(s: RaftState, peer: MemberId): void {
  const { leadership } = s;
  if (leadership !== null) {
    const p = leadership.progress.get(peer);
    if (p === undefined) return;
    p.paused = false;
    sendHeartbeat(s, leadership, p, true);
  } else if (peer === s.leader) {
    s.leaderLinkLost = false;
    s.earlyElectionAt = null;
  } else if (s.leader === 0n && isVoter(s.memberships.active, peer)) {
    // A starting cluster need not wait for the election timeout. The delay lets an existing leader's heartbeat arrive
    // first.
    scheduleEarlyElection(s, s.options.heartbeatIntervalMs);
  }
}

/** Sends those of the leader's messages that are due, at the end of an event-loop iteration. */
function sendAsLeader(s: RaftState, leadership: Leadership): void {
  if (readsNeedRound(s, leadership)) startHeartbeatRound(s, leadership);
  sendPaced(s, leadership, sender);
}

const sender: Sender<RaftState, Leadership, Progress> = {
  sendEntries: sendAppends,
  lacksCommit: (s, p) => p.sentCommit < s.commit && p.state === "replicate",
  sendCommit: (s, p, leadership) => sendHeartbeat(s, leadership, p, false),
};
