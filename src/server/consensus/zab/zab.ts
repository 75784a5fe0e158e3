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
 *     after-step.ts     follow-up work after each step
 *     dispatch.ts         routes incoming messages
 *
 * By the protocol (Junqueira, Reed, Serafini: Zab, DSN 2011, and the TLA+ specification in ZooKeeper's repository), not by
 * ZooKeeper's code. A zxid is a `Position`: the counter of an epoch is the index less the index at which the epoch began.
 * `Status.epoch` is the accepted epoch, which is also the current one wherever a leader is known.
 *
 * Departures from the paper are in docs/internals/divergence.md, the proofs in docs/internals/zab.md.
 */

import type { MemberId } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { BaseEngine, type Protocol, restoreState } from "../common/base-engine.ts";
import { name } from "../common/format-id.ts";
import { appendMembership, dismissDeparted } from "../common/joint-consensus.ts";
import { appendOwn } from "../common/log-updates.ts";
import { checkOptions } from "../common/options.ts";
import { type Sender, sendPaced } from "../common/pacing.ts";
import { blockedByStalledPeers, hearsQuorum } from "../common/peer-health.ts";
import { readsNeedRound } from "../common/reads.ts";
import { isOnlyVoter } from "../common/state.ts";
import { preferOther, tickTransfer } from "../common/transfer.ts";
import type { EngineOptions, EngineStart } from "../engine.ts";
import { isJoint, isVoter } from "../membership.ts";
import { drawConsequences } from "./after-step.ts";
import { sendAcknowledgement } from "./broadcast.ts";
import { countCommit } from "./commit.ts";
import { countAcceptances } from "./discovery.ts";
import { onMessage } from "./dispatch.ts";
import { mayStand, onHostLost, onVoterLinkUp, sitOut, startLooking, tickElection } from "./election.ts";
import { Before, checkBasic, checkChange } from "./invariants.ts";
import { addPeer } from "./leadership.ts";
import type { Progress } from "./progress.ts";
import { drawTimeout, stepDown } from "./role.ts";
import { sendHeartbeats, sendLeaderInfo, sendPing, sendProposals, startRound } from "./sending.ts";
import { onSnapshotReceived, onSnapshotSent } from "./snapshot.ts";
import { defaultLimits, type Leadership, type ZabLimits, ZabState } from "./state.ts";
import { establish } from "./synchronisation.ts";
import { resign } from "./transfer.ts";

const protocol: Protocol<ZabState, Leadership, Before> = {
  onMessage,
  onDurable,
  onSnapshotReceived,
  onSnapshotSent,
  onLinkLost,
  onLinkUp,
  tickElection,
  tickLeader,
  afterGap,
  resign: (s, lead, why) => (s.role === "leader" ? resign(s, lead, why) : stepDown(s, why)),
  propose: appendOwn,
  proposeMembership: (s, lead, change, context) => appendMembership(s, lead, change.next, context, addPeer),
  drawConsequences,
  checkBasic,
  checkChange,
  sendAcknowledgement,
  sendAsLeader,
  wakeTime,
};

export class Zab extends BaseEngine<ZabState, Leadership, Before> {
  /**
   * @param start what the storage recovered.
   * @param now as in `step`.
   * @throws QuorateError `CONFIG` for options that cannot work, `CORRUPT` for a start that no Zab engine wrote.
   */
  constructor(options: EngineOptions, start: EngineStart, now: number, limits: ZabLimits = defaultLimits) {
    checkOptions(options);
    checkLimits(limits);
    const s = restoreState(() => new ZabState(options, limits, start, now));
    drawTimeout(s);
    // A single voter need not wait for the election timeout.
    if (isOnlyVoter(s)) s.deadline = now;
    super(protocol, s, new Before());
  }
}

function checkLimits({ entriesPerEpoch }: ZabLimits): void {
  if (Number.isSafeInteger(entriesPerEpoch) && entriesPerEpoch >= 2) return;
  const message = `entriesPerEpoch is ${entriesPerEpoch}: it must be an integer of at least 2`;
  throw new QuorateError("CONFIG", GrpcStatus.invalidArgument, message);
}

/** When a notice or an early search is due. */
function wakeTime(s: ZabState): number | null {
  if (s.lead !== null) return s.lead.noticeAt;
  return s.earlyAt !== null && s.earlyAt > s.now ? s.earlyAt : null;
}

function afterGap(s: ZabState): void {
  s.deadline = Math.max(s.deadline, s.now + s.options.heartbeatIntervalMs);
  if (s.lead !== null) sendHeartbeats(s, s.lead);
}

function tickLeader(s: ZabState, lead: Leadership): void {
  const { electionTimeoutMs } = s.options;
  if (lead.phase === "discovery" && s.now >= s.deadline) return giveUp(s, `no quorum accepted epoch ${s.epoch}`);
  if (lead.phase !== "discovery" && !hearsQuorum(s, lead))
    return giveUp(s, `no response from a quorum for ${electionTimeoutMs} ms`);
  if (lead.phase === "broadcast") {
    if (blockedByStalledPeers(s, lead)) {
      sitOut(s);
      return giveUp(s, "too many reachable peers have stalled disks");
    }
    tickTransfer(s, lead);
    dismissDeparted(s, lead);
  }
  if (s.now < lead.nextHeartbeat) return;
  if (lead.phase === "broadcast") preferOther(s, lead, isJoint(s.membership));
  sendHeartbeats(s, lead);
}

/** Whoever may lead again looks for a leader at once: its followers hear that it has given up. */
function giveUp(s: ZabState, why: string): void {
  if (s.role === "candidate") sitOut(s);
  if (mayStand(s)) startLooking(s, why);
  else stepDown(s, why);
}

function onDurable(s: ZabState): void {
  if (s.lead === null) return;
  const { lead } = s;
  if (lead.phase === "discovery") countAcceptances(s, lead);
  else if (lead.phase === "synchronisation") establish(s, lead);
  else countCommit(s, lead);
}

function onLinkLost(s: ZabState, peer: MemberId): void {
  s.lost.add(peer);
  if (s.lead !== null) {
    // What was on its way is lost. The peer is asked for its acknowledgement of the epoch, and what it has, until it is back.
    const p = s.lead.progress.get(peer);
    if (p?.streams === true) p.becomeIdle();
  } else if (peer === s.host && s.role === "follower") {
    onHostLost(s);
  } else if (s.role === "preCandidate" && s.vote.leader === peer) {
    startLooking(s, `the link to ${name(peer)} broke`);
  }
}

function onLinkUp(s: ZabState, peer: MemberId): void {
  s.lost.delete(peer);
  const { lead } = s;
  if (lead !== null) {
    const p = lead.progress.get(peer);
    if (p === undefined) return;
    if (p.state === "idle" && p.hint === null) sendLeaderInfo(s, lead, p);
    else if (p.incarnation !== 0) sendPing(s, lead, p, { answer: true, expect: 0 });
    return;
  }
  if (peer === s.host) {
    s.hostLost = false;
    s.earlyAt = null;
  }
  if (isVoter(s.memberships.active, peer)) onVoterLinkUp(s, peer);
}

/** What a leader, established or not, has to say at the end of a turn. */
function sendAsLeader(s: ZabState, lead: Leadership): void {
  if (lead.phase === "discovery") return;
  if (readsNeedRound(s, lead)) startRound(s, lead);
  sendPaced(s, lead, sender);
}

const sender: Sender<ZabState, Leadership, Progress> = {
  sendEntries: (s, p, lead) => sendProposals(s, lead, p),
  lacksCommit: (s, p) => p.sentCommit < s.commit && p.synced && p.state === "replicate",
  sendCommit: (s, p, lead) => sendPing(s, lead, p, { answer: false, expect: 0 }),
};
