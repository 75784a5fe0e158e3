/**
 * Runs phase 1 for proposer and acceptor. A single prepare covers all undecided slots, the promises report the values
 * accepted there, and the proposer selects the values to propose.
 *
 * A proposer persists its own promise before using a round, so that it cannot reuse the round after a restart. It
 * counts an acceptor's promise once all parts of one reply have arrived, and its own once it is durable. Before
 * selecting values, it learns every decision that the acceptors report. If that changes the membership, it restarts the
 * election, because its promises may predate the change. It needs a quorum of the current membership and, if it finds a
 * membership change that may have been chosen, a quorum of the new membership too. A round therefore has at most one
 * leader.
 */
import type { MemberId } from "../../../environment.ts";
import { assert, InvariantViolation } from "../../../errors.ts";
import { entryOverheadBytes } from "../common/entry-log.ts";
import { formatId } from "../common/format-id.ts";
import { LARGE_MESSAGE_BYTES } from "../common/progress.ts";
import { type Entry, EntryKind } from "../engine.ts";
import { decodeMembershipEntry, type Membership } from "../membership.ts";
import { accept, undecidedSlots } from "./acceptor.ts";
import { Candidacy, type PromiseReport } from "./candidacy.ts";
import { decide } from "./decided.ts";
import {
  canCampaign,
  electorate,
  isBoundToLeader,
  isExchangingWithProposer,
  scheduleEarlyElection,
} from "./eligibility.ts";
import { becomeLeader } from "./leadership.ts";
import type { Envelope, Prepare, PromiseMessage, ReportedSlot } from "./messages.ts";
import { hasPhase1Quorum, isPhase1QuorumPossible } from "./quorums.ts";
import { becomeFollower, enterRound, resetElectionTimeout, setLeader } from "./role.ts";
import type { PaxosState } from "./state.ts";
import { ConflictingReportsError, type Report, selectProposals } from "./value-selection.ts";

// The proposer's side.

/** Starts phase 1 for the next round. `transfer` is true if the leader requested the election. */
export function startElection(s: PaxosState, transfer: boolean): void {
  enterRound(s, s.round + 1, s.id);
  s.role = "candidate";
  setLeader(s, 0n);
  s.preVotes.clear();
  s.ack = null;
  resetElectionTimeout(s);
  const resendAt = s.now + s.options.heartbeatIntervalMs;
  s.candidacy = new Candidacy({ firstSlot: s.decided + 1, transfer, promiseWrite: s.barrier, resendAt });
  s.notice("info", `preparing round ${s.round} from slot ${s.decided + 1}${transfer ? " (leadership transfer)" : ""}`);
  sendPrepare(s, s.candidacy, electorate(s));
}

function sendPrepare(s: PaxosState, candidacy: Candidacy, ids: Iterable<MemberId>): void {
  const { firstSlot, transfer, promiseWrite } = candidacy;
  for (const id of ids) {
    if (id === s.id) continue;
    candidacy.contacted.add(id);
    s.send(id, { type: "prepare", firstSlot, transfer }, s.writes.durable >= promiseWrite ? 0 : promiseWrite);
  }
}

/**
 * Resends the prepare once per heartbeat interval, in case it or a part of a promise was lost. Skips acceptors that
 * have promised or refused, or whose promise is still arriving.
 */
export function resendPrepare(s: PaxosState, candidacy: Candidacy): void {
  if (s.now < candidacy.resendAt) return;
  candidacy.resendAt = s.now + s.options.heartbeatIntervalMs;
  const { contacted, reports, refused } = candidacy;
  const isSilent = (id: MemberId): boolean => !candidacy.isReceivingPromise(id, s.now, s.options.heartbeatIntervalMs);
  sendPrepare(
    s,
    candidacy,
    [...contacted].filter((id) => !reports.has(id) && !refused.has(id) && isSilent(id)),
  );
}

/** Rechecks the quorum after a write, because a candidate's own promise counts only once it is durable. */
export function onPromiseDurable(s: PaxosState): void {
  const { candidacy } = s;
  if (candidacy !== null && s.writes.durable >= candidacy.promiseWrite) checkPhase1(s, candidacy);
}

/** Handles one part of a promise. Returns false if it is stale, unsolicited, or contradicts the local state. */
export function onPromise(s: PaxosState, from: MemberId, envelope: Envelope, m: PromiseMessage): boolean {
  const { candidacy } = s;
  if (candidacy === null || m.firstSlot !== candidacy.firstSlot || !candidacy.contacted.has(from)) return false;
  const report = candidacy.add(from, envelope.incarnation, m, s.now);
  if (report === null) return true;
  const { membership } = s;
  if (!learnReportedDecisions(s, from, report)) {
    candidacy.reports.delete(from);
    return false;
  }
  if (s.membership !== membership || !canCampaign(s)) {
    becomeFollower(s, s.round, 0n, `${formatId(from)} has a newer membership`);
    scheduleEarlyElection(s, 0);
    return true;
  }
  checkPhase1(s, candidacy);
  return true;
}

/** Adopts the decisions that an acceptor reported. Returns false if they contradict the local state. */
function learnReportedDecisions(s: PaxosState, from: MemberId, { firstSlot, decided, slots }: PromiseReport): boolean {
  if (decided <= s.decided) return true;
  const entries: Entry[] = [];
  let epoch = s.log.epochAt(s.decided) ?? 0;
  for (let index = s.decided + 1; index <= decided; index++) {
    const { entry } = slots[index - firstSlot] as ReportedSlot;
    if (entry.epoch < epoch) {
      s.notice("warn", `refused decided values from ${formatId(from)} whose epochs decrease`, {
        index,
        epoch: entry.epoch,
      });
      return false;
    }
    epoch = entry.epoch;
    entries.push(entry);
  }
  if (!accept(s, from, s.round, entries)) return false;
  decide(s, decided);
  return true;
}

/** Records that `from` rejected the prepare. Returns false if the nack is stale or `from` has already promised. */
export function onNack(s: PaxosState, from: MemberId, requestedRound: number): boolean {
  const { candidacy } = s;
  if (candidacy === null || requestedRound !== s.round || candidacy.reports.has(from)) return false;
  candidacy.refused.add(from);
  checkPhase1(s, candidacy);
  return true;
}

/**
 * Becomes leader if phase 1 has succeeded, or follower if it can no longer succeed or the promises contradict each
 * other. If the selected values end in a membership change, also sends the prepare to the new voters and waits for a
 * quorum of them.
 */
function checkPhase1(s: PaxosState, candidacy: Candidacy): void {
  const { membership } = s;
  if (!continueOrStepDown(s, candidacy, membership) || !hasPromiseQuorum(s, candidacy, membership)) return;
  const values = selectValues(s, candidacy);
  if (values === null) return;
  const lastValue = values.at(-1);
  let next: Membership | null = null;
  if (lastValue?.kind === EntryKind.membership) {
    next = decodeMembershipEntry(lastValue.data).membership;
    sendPrepare(
      s,
      candidacy,
      next.voters.filter((id) => !candidacy.contacted.has(id)),
    );
    if (!continueOrStepDown(s, candidacy, next) || !hasPromiseQuorum(s, candidacy, next)) return;
  }
  if (s.role !== "candidate" || s.proposer !== s.id) {
    throw new InvariantViolation(
      `cannot become leader of round ${s.round}: the role is ${s.role} and the round is promised to ${formatId(s.proposer)}`,
    );
  }
  const voters = electorate(s);
  s.notice(
    "info",
    `won the election in round ${s.round} with ${voters.filter((id) => hasPromised(s, candidacy, id)).length} of ${voters.length} promises`,
    {
      decided: s.decided,
      recovered: values.length,
    },
  );
  becomeLeader(s, values, candidacy.reports);
}

/** Selects the values to propose. If the promises contradict each other, becomes a follower and returns null. */
function selectValues(s: PaxosState, candidacy: Candidacy): Entry[] | null {
  try {
    return selectProposals(s.decided + 1, s.log.epochAt(s.decided) ?? 0, collectReports(s, candidacy));
  } catch (error) {
    if (!(error instanceof ConflictingReportsError)) throw error;
    s.notice("warn", `cannot lead round ${s.round}: ${error.message}`, {});
    becomeFollower(s, s.round, 0n, "promises contradict each other");
    return null;
  }
}

function hasPromised(s: PaxosState, candidacy: Candidacy, id: MemberId): boolean {
  return id === s.id ? s.writes.durable >= candidacy.promiseWrite : candidacy.reports.has(id);
}

function hasPromiseQuorum(s: PaxosState, candidacy: Candidacy, membership: Membership): boolean {
  return hasPhase1Quorum(membership, s.phase2, (id) => hasPromised(s, candidacy, id));
}

/** Returns true if a phase 1 quorum is still possible. Otherwise becomes a follower and returns false. */
function continueOrStepDown(s: PaxosState, { refused }: Candidacy, membership: Membership): boolean {
  if (isPhase1QuorumPossible(membership, s.phase2, (id) => refused.has(id))) return true;
  becomeFollower(s, s.round, 0n, `prepare rejected by ${[...refused].map(formatId).join(", ")}`);
  return false;
}

/** Returns the values that this member and each promising acceptor hold in the slots that are undecided locally. */
function collectReports(s: PaxosState, candidacy: Candidacy): Report[] {
  const firstSlot = s.decided + 1;
  const reports: Report[] = [undecidedSlots(s, firstSlot)];
  for (const report of candidacy.reports.values()) {
    assert(report.decided <= s.decided, "a promise reports decided slots that were not learned");
    const undecided = report.slots.slice(Math.max(0, firstSlot - report.firstSlot));
    reports.push(undecided.map((slot) => (slot.round === 0 ? null : slot)));
  }
  return reports;
}

// The acceptor's side.

/**
 * Maximum number of times that an acceptor sends its promise in one round. A promise that keeps getting lost probably
 * cannot be delivered, for example because it exceeds the link's buffer.
 */
const maxReplies = 3;

/** Responds to a prepare with a promise or a nack, unless its phase 1 is known to be complete. */
export function onPrepare(s: PaxosState, from: MemberId, envelope: Envelope, m: Prepare): void {
  const { round } = envelope;
  if (round < s.round || (!m.transfer && isBoundToLeader(s, from))) return sendNack(s, from, round);
  if (round > s.round) becomeFollower(s, round, 0n, `${formatId(from)} sent a prepare for round ${round}`);
  // Ignore a delayed prepare. This member has accepted the proposer's values in this round, so phase 1 is already
  // complete.
  if (s.proposer === from && s.ballots.runs.some((run) => run.round === round)) return;
  const canPromise = s.proposer === from || s.proposer === 0n;
  // If the requested slots were compacted here, the proposer must first catch up from a snapshot.
  const hasRequestedSlots = m.firstSlot > s.log.base.index;
  if (!canPromise || s.leader !== 0n || s.untrusted || !hasRequestedSlots) return sendNack(s, from, round);
  // A copy would only queue behind the promise that is in transit.
  if (s.promisesSent > 0 && isExchangingWithProposer(s)) return;
  // Each reply resets the election timer, so unlimited replies would keep this member from ever campaigning.
  if (s.promisesSent >= maxReplies) return sendNack(s, from, round);
  if (s.proposer === 0n) {
    s.proposer = from;
    s.saveState();
    s.notice("info", `promised round ${s.round} to ${formatId(from)}`, { candidate: formatId(from) });
  }
  s.electionDeadline = s.now + s.electionTimeoutMs;
  if (s.earlyElectionAt !== null)
    s.earlyElectionAt = Math.max(s.earlyElectionAt, s.now + 2 * s.options.heartbeatIntervalMs);
  sendPromise(s, from, m.firstSlot);
}

/**
 * Rejects a prepare. The envelope carries this member's round, so the proposer can choose a higher one or step down.
 */
function sendNack(s: PaxosState, to: MemberId, requestedRound: number): void {
  s.send(to, { type: "nack", requestedRound }, s.barrier);
}

/**
 * Sends a promise, split into parts that each fit in a message. The parts are held until the state that they report is
 * durable.
 */
function sendPromise(s: PaxosState, to: MemberId, firstSlot: number): void {
  const parts: ReportedSlot[][] = [[]];
  let bytes = 0;
  for (let index = firstSlot; index <= s.log.lastIndex; index++) {
    const entry = s.log.at(index) as Entry;
    const size = entry.data.length + entryOverheadBytes;
    let part = parts.at(-1) as ReportedSlot[];
    if (part.length > 0 && bytes + size > s.options.maxMessageBytes) {
      part = [];
      parts.push(part);
      bytes = 0;
    }
    part.push({ entry, round: index <= s.decided ? 0 : s.ballots.at(index) });
    bytes += size;
    if (bytes >= LARGE_MESSAGE_BYTES) s.proposerTrafficAt = s.now;
  }
  const replySeq = ++s.promisesSent;
  let partFirstSlot = firstSlot;
  parts.forEach((slots, partIndex) => {
    s.send(
      to,
      {
        type: "promise",
        firstSlot,
        decided: s.decided,
        replySeq,
        partIndex,
        partCount: parts.length,
        partFirstSlot,
        slots,
      },
      s.barrier,
    );
    partFirstSlot += slots.length;
  });
}
