/**
 * Linearizable reads (Raft thesis §6.4): finds an index that covers every write acknowledged before the read arrived.
 *
 * That read index is the leader's commit index. It is valid once
 * - the leader has committed an entry of its own epoch, and so knows everything its predecessors committed, and
 * - it was still the leader after the read arrived: a commit quorum responds to a heartbeat round *started* after the
 *   read, or the leader holds a lease. (ZooKeeper's `sync` omits this step, so a deposed leader can respond to it.)
 * All reads of one batch of steps share a heartbeat round. A follower forwards reads to its leader, with a deadline.
 * Its request is sent after the reads arrived, so it counts as that follower's heartbeat response. No heartbeat round
 * is needed if the leader and that follower form a commit quorum, as two of three voters do.
 *
 * Leases. A heartbeat response promises that its sender helps to elect no other member for p ms, even after a restart.
 * If the heartbeat was sent at t on the leader's clock, the promise holds at least until t + p - drift on that clock.
 * While a commit quorum's promises hold, no election can succeed, because every election quorum intersects it. The
 * response echoes the *send* time (sofa-jraft#25). Each read checks the lease against the clock, because ticks can be
 * late (tikv#964). Telling a peer to take over releases the promises, so it disables lease reads for the rest of the
 * epoch (etcd-io/raft#99).
 */

import type { MemberId } from "../../../environment.ts";
import { formatId } from "./format-id.ts";
import { maxForwardedReads } from "./forwarded-reads.ts";
import { maxPeerReads, type ReadOrigin } from "./leader-reads.ts";
import { onPeerWaiting } from "./pacing.ts";
import type { BaseProgress } from "./progress.ts";
import type { BaseLeadership, EngineState } from "./state.ts";

/** Handles a read requested on this member. */
export function onRead(s: EngineState, id: number): void {
  if (s.activeLeadership !== null) {
    readAsLeader(s, s.activeLeadership, { kind: "local", id });
  } else if (s.leader === 0n) {
    s.out.refuse(id, "no leader", "no leader is known: retry after the election");
  } else if (!s.forwardedReads.add(id)) {
    s.out.refuse(id, "no leader", `${maxForwardedReads} reads are already waiting for the leader`);
  }
}

function readAsLeader(s: EngineState, leadership: BaseLeadership, origin: ReadOrigin): void {
  if (!s.committedInEpoch) leadership.reads.park(origin);
  else if (hasValidLease(s, leadership)) completeRead(s, origin, s.commit);
  else leadership.reads.add(origin);
}

/** Whether the leader's lease is valid, which guarantees that no other member has been elected. */
function hasValidLease(s: EngineState, leadership: BaseLeadership): boolean {
  if (!s.options.leaseReads || leadership.leaseForfeited || leadership.transfer !== null || s.diskStalled) return false;
  return s.now < leaseUntil(s, leadership);
}

function leaseUntil(s: EngineState, leadership: BaseLeadership): number {
  const until = s.commitQuorumValue((id) => {
    if (id === s.id) return Number.POSITIVE_INFINITY;
    const p = leadership.progress.get(id);
    return p === undefined || p.untrusted ? Number.NEGATIVE_INFINITY : p.leaseExpiresAt;
  });
  return until - s.options.clockDriftMs;
}

/** The latest heartbeat round that a quorum has responded to. */
export function confirmedRound(s: EngineState, leadership: BaseLeadership): number {
  return s.commitQuorumValue((id) => {
    if (id === s.id) return leadership.heartbeatRound;
    const p = leadership.progress.get(id);
    return p === undefined || p.untrusted ? 0 : p.heartbeatRound;
  });
}

/** Resumes the reads that waited for the leader's first commit. */
export function releaseParkedReads(s: EngineState, leadership: BaseLeadership): void {
  for (const origin of leadership.reads.takeParked()) readAsLeader(s, leadership, origin);
}

/** Whether new reads need a heartbeat round. A leader that is a quorum by itself completes them here. */
export function readsNeedRound(s: EngineState, leadership: BaseLeadership): boolean {
  if (!leadership.reads.hasQueued) return false;
  if (!s.hasCommitQuorum((id) => id === s.id)) return true;
  for (const origin of leadership.reads.takeQueued()) completeRead(s, origin, s.commit);
  return false;
}

/** Completes the reads whose heartbeat round is confirmed. Called after a heartbeat response. */
export function confirmReads(s: EngineState, leadership: BaseLeadership): void {
  if (leadership.reads.waitingCount === 0) return;
  for (const { index, origins } of leadership.reads.takeConfirmed(confirmedRound(s, leadership))) {
    for (const origin of origins) completeRead(s, origin, index);
  }
}

function completeRead(s: EngineState, origin: ReadOrigin, index: number): void {
  if (origin.kind === "local") s.out.reads.push({ id: origin.id, index });
  else {
    s.send(origin.peer, { type: "readResponse", token: origin.token, index, ok: true });
    onPeerWaiting(s, origin.peer, index);
  }
}

function refuse(s: EngineState, origin: ReadOrigin, detail: string): void {
  if (origin.kind === "local") s.out.refuse(origin.id, "leadership lost", detail);
  else s.send(origin.peer, { type: "readResponse", token: origin.token, index: 0, ok: false });
}

/** Fails all pending reads when the leadership ends. */
export function refuseLeaderReads(s: EngineState, leadership: BaseLeadership, reason: string): void {
  for (const origin of leadership.reads.takeAll()) refuse(s, origin, `this member is no longer the leader: ${reason}`);
}

/** Requests one read index from the leader for all of this follower's new reads. */
export function forwardReads(s: EngineState): void {
  if (!s.forwardedReads.hasUnsent) return;
  const token = s.forwardedReads.startRequest(s.now + s.options.electionTimeoutMs);
  s.send(s.leader, { type: "readRequest", token });
}

/** The state of a peer when it sent a read request. */
interface Requester {
  readonly epoch: number;
  readonly incarnation: number;
  readonly untrusted: boolean;
}

/**
 * Whether a peer's read request itself confirms this member's leadership, so that no heartbeat round is needed. The
 * confirmation is valid only for the reads in that request.
 */
function requestConfirmsLeadership(s: EngineState, p: BaseProgress, requester: Requester): boolean {
  if (!s.committedInEpoch || requester.epoch !== s.epoch) return false;
  if (requester.untrusted || p.untrusted || requester.incarnation !== p.incarnation) return false;
  return s.hasCommitQuorum((id) => id === s.id || id === p.id);
}

/** Handles a peer's request for a read index. The response echoes `token`. */
export function onReadRequest(s: EngineState, from: MemberId, token: number, requester: Requester): void {
  const origin: ReadOrigin = { kind: "peer", peer: from, token };
  const { activeLeadership } = s;
  if (activeLeadership === null || activeLeadership.reads.waitingCount >= maxPeerReads) return refuse(s, origin, "");
  const p = activeLeadership.progress.get(from);
  if (p !== undefined && requestConfirmsLeadership(s, p, requester)) completeRead(s, origin, s.commit);
  else readAsLeader(s, activeLeadership, origin);
}

/**
 * Handles the leader's response to a read request, and returns false if it is unexpected. The response's epoch is
 * irrelevant: it is enough that the sender was the leader at some time after the request.
 */
export function onReadResponse(s: EngineState, from: MemberId, token: number, index: number, ok: boolean): boolean {
  if (from !== s.leader) return false;
  const ids = s.forwardedReads.take(token);
  if (ids === null) return false;
  for (const id of ids) {
    if (ok) s.out.reads.push({ id, index });
    else s.out.refuse(id, "leadership lost", `${formatId(from)} no longer leads, or has too many reads waiting: retry`);
  }
  return true;
}

/** Fails the forwarded reads that got no response by their deadline. */
export function expireForwardedReads(s: EngineState): void {
  for (const id of s.forwardedReads.takeExpired(s.now)) {
    const detail = `the leader ${formatId(s.leader)} did not respond within ${s.options.electionTimeoutMs} ms: retry`;
    s.out.refuse(id, "leadership lost", detail);
  }
}

export function refuseForwardedReads(s: EngineState, reason: string): void {
  for (const id of s.forwardedReads.takeAll()) s.out.refuse(id, "leadership lost", reason);
}
