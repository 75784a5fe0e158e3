/**
 * Multi-Paxos as an `Engine` (../engine.ts): plugs its elections and replication into the step loop of
 * ../common/base-engine.ts. Reads, status, leadership transfer and membership checks are shared, in ../common/.
 *
 *     election.ts         timeouts and pre-vote; eligibility.ts decides which members may campaign
 *     proposer.ts         phase 1; candidacy.ts collects the promises
 *     choice.ts           what a new leader proposes; monotonic-epochs.ts drops values that cannot have been chosen
 *     replication.ts      phase 2
 *     acceptor.ts         accepts values into slots; ballots.ts records each slot's round
 *     quorums.ts          the quorums of both phases
 *     heartbeat.ts        heartbeat rounds and retransmission
 *     sending.ts          the leader's messages, paced by progress.ts
 *     role.ts             following a leader, stepping down
 *     after-step.ts     follow-up work after each step
 *     dispatch.ts         routes incoming messages
 *
 * Where it departs from Paxos as it is taught (reasons and proofs in docs/internals/paxos.md):
 * - a round is promised to one proposer, so that it has one leader at most and its number names the ballot;
 * - slots are accepted in any order, but an acceptance is acknowledged, and counts, when there is no gap before it: a
 *   storage may drop what lies behind a snapshot that its log does not lead to, and must then drop nothing that counted;
 * - a value keeps the epoch it was first proposed in; epochs never fall along what is decided, because the owner relies
 *   on it, and values that would make them fall are known not to have been chosen.
 */

import type { MemberId } from "../../../environment.ts";
import { BaseEngine, type Protocol, restoreState } from "../common/base-engine.ts";
import { type Sender, sendPaced } from "../common/pacing.ts";
import { blockedByStalledPeers, isQuorumActive } from "../common/peer-health.ts";
import { readsNeedRound } from "../common/reads.ts";
import { isOnlyVoter } from "../common/state.ts";
import { maybeTransferToPreferred, tickTransfer } from "../common/transfer.ts";
import type { EngineOptions, EngineStart } from "../engine.ts";
import { isVoter } from "../membership.ts";
import { afterStep } from "./after-step.ts";
import { onMessage } from "./dispatch.ts";
import { onLeaderLinkLost, tickElection } from "./election.ts";
import { scheduleEarlyElection } from "./eligibility.ts";
import { checkBasic, checkChange, PreviousState } from "./invariants.ts";
import { hasPendingChange, proposeOwn } from "./leadership.ts";
import { checkPaxosOptions } from "./options.ts";
import type { Progress } from "./progress.ts";
import { onPromiseDurable } from "./proposer.ts";
import { dropRemovedPeers, proposeMembership } from "./reconfiguration.ts";
import { maybeDecide, sendAcknowledgement } from "./replication.ts";
import { becomeFollower, resetElectionTimeout } from "./role.ts";
import { decidedIndexFor, sendHeartbeat, sendValues, startHeartbeatRound } from "./sending.ts";
import { onSnapshotReceived, onSnapshotSent } from "./snapshot.ts";
import { type Leadership, PaxosState } from "./state.ts";
import { resign } from "./transfer.ts";

const protocol: Protocol<PaxosState, Leadership, PreviousState> = {
  onMessage,
  // After a restart, a new leader must send all slots above the saved `decided` again, or a snapshot if they are trimmed.
  onTrimmed: (s) => s.saveState(),
  onDurable,
  onSnapshotReceived,
  onSnapshotSent,
  onLinkLost,
  onLinkUp,
  tickElection,
  tickLeader,
  afterPause,
  resign,
  propose: proposeOwn,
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
   * @param start what the storage recovered.
   * @param now as in `step`.
   * @throws QuorateError `CONFIG` for options that cannot work, `CORRUPT` for a start that no Paxos engine wrote.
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

/** When a notice or an early election is due; one that waits for a running candidacy has no time of its own. */
function wakeTime(s: PaxosState): number | null {
  if (s.lead !== null) return s.lead.noticeAt;
  return s.earlyElectionAt !== null && s.earlyElectionAt > s.now && s.role !== "candidate" ? s.earlyElectionAt : null;
}

function afterPause(s: PaxosState): void {
  if (s.lead === null) s.electionDeadline = Math.max(s.electionDeadline, s.now + s.options.heartbeatIntervalMs);
  else heartbeat(s, s.lead);
}

function tickLeader(s: PaxosState, lead: Leadership): void {
  if (!isQuorumActive(s, lead)) {
    const { electionTimeoutMs } = s.options;
    return becomeFollower(s, s.round, 0n, `no response from a quorum for ${electionTimeoutMs} ms`);
  }
  if (blockedByStalledPeers(s, lead)) return resign(s, lead, "too many reachable peers have stalled disks");
  tickTransfer(s, lead);
  dropRemovedPeers(s, lead);
  if (s.now < lead.nextHeartbeat) return;
  maybeTransferToPreferred(s, lead, hasPendingChange(s));
  heartbeat(s, lead);
}

function heartbeat(s: PaxosState, lead: Leadership): void {
  lead.nextHeartbeat = s.now + s.options.heartbeatIntervalMs;
  startHeartbeatRound(s, lead, true);
}

function onDurable(s: PaxosState): void {
  onPromiseDurable(s);
  if (s.lead !== null) maybeDecide(s, s.lead);
}

function onLinkLost(s: PaxosState, peer: MemberId): void {
  const p = s.lead?.progress.get(peer);
  if (p !== undefined) {
    // What was on its way is lost. The next heartbeat that is answered tells where it is.
    if (p.state === "replicate") p.becomeProbe();
  } else if (peer === s.leader && peer !== s.id) {
    onLeaderLinkLost(s);
  }
}

function onLinkUp(s: PaxosState, peer: MemberId): void {
  const { lead } = s;
  if (lead !== null) {
    const p = lead.progress.get(peer);
    if (p === undefined) return;
    sendHeartbeat(s, lead, p, true);
  } else if (peer === s.leader) {
    s.leaderLinkLost = false;
    s.earlyElectionAt = null;
  } else if (s.leader === 0n && isVoter(s.membership, peer)) {
    // A group that starts need not wait for a timeout; a heartbeat of a leader that exists comes first.
    scheduleEarlyElection(s, s.options.heartbeatIntervalMs);
  }
}

/** What a leader has to say at the end of a turn. */
function sendAsLeader(s: PaxosState, lead: Leadership): void {
  if (readsNeedRound(s, lead)) startHeartbeatRound(s, lead, false);
  sendPaced(s, lead, sender);
}

const sender: Sender<PaxosState, Leadership, Progress> = {
  sendEntries: sendValues,
  lacksCommit: (s, p) => p.sentCommit < decidedIndexFor(s, p) && p.state === "replicate",
  sendCommit: (s, p, lead) => sendHeartbeat(s, lead, p, false),
};
