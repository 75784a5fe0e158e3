/** Makes a candidate the leader, appends the leader's own proposals, and creates the progress state of its peers. */

import type { MemberId } from "../../../environment.ts";
import { InvariantViolation } from "../../../errors.ts";
import { entryOverheadBytes } from "../common/entry-log.ts";
import { LeaderReads } from "../common/leader-reads.ts";
import { type Entry, EntryKind } from "../engine.ts";
import { allMembers, compareIds } from "../membership.ts";
import { append, replaceUndecidedSlots } from "./acceptor.ts";
import type { PromiseReport } from "./candidacy.ts";
import { Progress } from "./progress.ts";
import { setLeader } from "./role.ts";
import { startHeartbeatRound } from "./sending.ts";
import type { Leadership, PaxosState } from "./state.ts";

/** Returns the number of bytes that a value counts against `maxUncommittedBytes`. */
export function proposalSize(data: Uint8Array): number {
  return data.length + entryOverheadBytes;
}

/**
 * Completes phase 1 and becomes leader: proposes `values` for the undecided slots, followed by a no-op of the new
 * round, and sends heartbeats.
 * @param values the values for consecutive slots, starting at the first undecided one.
 * @param reports the promises that the peers sent in phase 1.
 */
export function becomeLeader(
  s: PaxosState,
  values: readonly Entry[],
  reports: ReadonlyMap<MemberId, PromiseReport>,
): void {
  const { options, now, round } = s;
  replaceUndecidedSlots(
    s,
    values.map((entry) => ({ entry, round })),
  );
  s.role = "leader";
  s.candidacy = null;
  s.earlyElectionAt = null;
  const leadership: Leadership = {
    progress: new Map(),
    noopIndex: s.log.lastIndex + 1,
    acceptWrite: 0,
    queued: [],
    uncommittedBytes: values.reduce((sum, { data }) => sum + proposalSize(data), 0),
    heartbeatRound: 0,
    nextHeartbeatAt: now + options.heartbeatIntervalMs,
    recentHeartbeats: [],
    transfer: null,
    leaseForfeited: false,
    reads: new LeaderReads(),
    deferredSendAt: null,
  };
  s.leadership = leadership;
  setLeader(s, s.id);
  for (const id of new Set([...allMembers(s.membership), ...allMembers(s.memberships.active)].sort(compareIds))) {
    if (id === s.id) continue;
    const p = newProgress(s, id);
    leadership.progress.set(id, p);
    const report = reports.get(id);
    if (report === undefined) continue;
    // The peer holds every slot that it reported as decided. It must accept the later slots again in this round.
    p.incarnation = report.incarnation;
    p.recordAck(report.decided);
    p.becomeReplicate(report.decided);
  }
  proposeAsLeader(s, leadership, EntryKind.noop, new Uint8Array(0));
  leadership.acceptWrite = s.barrier;
  // Send these as periodic heartbeats, whose responses are also used to detect lost messages.
  startHeartbeatRound(s, leadership, true);
}

/**
 * Proposes a value of this round for the next slot. It is sent and written at the end of the event-loop iteration.
 * While a membership change is undecided, the value is assigned its slot but queued, because its acceptors are not
 * known yet.
 */
export function proposeAsLeader(s: PaxosState, leadership: Leadership, kind: EntryKind, data: Uint8Array): Entry {
  const entry: Entry = { epoch: s.round, index: s.log.lastIndex + leadership.queued.length + 1, kind, data };
  leadership.uncommittedBytes += proposalSize(data);
  if (hasPendingChange(s)) leadership.queued.push(entry);
  else acceptLocally(s, entry);
  return entry;
}

/** Returns true if a membership change is proposed but not yet decided. */
export function hasPendingChange(s: PaxosState): boolean {
  return s.memberships.activeIndex > s.decided;
}

/** Proposes the values that were queued behind a membership change, once that change is decided. */
export function proposeQueued(s: PaxosState, leadership: Leadership): void {
  const { queued } = leadership;
  leadership.queued = [];
  for (const entry of queued) acceptLocally(s, entry);
}

function acceptLocally(s: PaxosState, entry: Entry): void {
  if (entry.index !== s.log.lastIndex + 1) {
    throw new InvariantViolation(`cannot propose slot ${entry.index}: the log ends at slot ${s.log.lastIndex}`);
  }
  if (s.ballots.extend(entry.index, s.round)) s.saveState();
  append(s, entry);
}

/** Creates the progress state for a peer whose log is unknown. */
export function newProgress(s: PaxosState, id: MemberId): Progress {
  return new Progress(id, {
    learner: s.memberships.active.learners.includes(id),
    next: 1,
    now: s.now,
    maxMessages: s.options.maxInflightMessages,
    maxBytes: s.options.maxInflightBytes,
  });
}
