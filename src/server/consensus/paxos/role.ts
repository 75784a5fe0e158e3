/**
 * Following: how a member takes up another's leadership, or gives up its own.
 */

import type { MemberId } from "../../../environment.ts";
import { InvariantViolation } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { refuseForwardedReads, refuseLeaderReads } from "../common/reads.ts";
import { isVoter } from "../membership.ts";
import type { PaxosState } from "./state.ts";

/**
 * A new round, promised to `proposer` or (0n) to nobody yet. Saved before anything is said in it. Within one round the
 * promise is never taken back: a candidate that steps back keeps its own.
 */
export function enterRound(s: PaxosState, round: number, proposer: MemberId): void {
  if (round <= s.round) throw new InvariantViolation(`round ${round} does not follow ${s.round}`);
  s.epoch = round;
  s.proposer = proposer;
  s.leaderDecided = 0;
  s.replies = 0;
  s.saveState();
}

/**
 * Follows `leader` (0n: whoever will be found) in this or a later round. Whoever leads a later round has its promise by
 * that: an acceptance is a promise, too.
 */
export function becomeFollower(s: PaxosState, round: number, leader: MemberId, reason: string): void {
  if (round > s.round) enterRound(s, round, leader);
  if (s.role !== "follower") {
    s.notice(s.role === "leader" ? "warn" : "debug", `${s.role} becomes a follower: ${reason}`, {
      leader: formatId(leader),
    });
  }
  if (s.lead !== null) {
    refuseLeaderReads(s, s.lead, reason);
    s.lead = null;
  }
  s.role = "follower";
  s.candidacy = null;
  s.preVotes.clear();
  s.ack = null;
  setLeader(s, leader);
  resetElectionTimeout(s);
}

export function setLeader(s: PaxosState, leader: MemberId): void {
  if (leader === s.leader) return;
  refuseForwardedReads(s, "the leader changed");
  s.leader = leader;
  if (leader !== 0n) {
    s.leaderLinkLost = false;
    s.earlyElectionAt = null;
    s.earlyAttempts = 0;
    s.lagRejections = 0;
    if (leader !== s.id)
      s.notice("info", `follows ${formatId(leader)} in round ${s.round}`, { leader: formatId(leader) });
  }
}

/**
 * Draws the time after which a silent leader is given up. Among members of different priority the most preferred ones
 * draw from the first half of the span and the others from the second.
 */
export function resetElectionTimeout(s: PaxosState): void {
  const minTimeoutMs = s.options.electionTimeoutMs;
  let low = minTimeoutMs;
  let high = 2 * minTimeoutMs;
  const { above, below } = rankByPriority(s);
  if (above > 0) low = 1.5 * minTimeoutMs;
  else if (below > 0) high = 1.5 * minTimeoutMs;
  // Who does not vote may be needed (eligibility.ts), but only where no voter can stand.
  if (!isVoter(s.membership, s.id)) [low, high] = [2 * minTimeoutMs, 3 * minTimeoutMs];
  s.electionTimeoutMs = s.random.between(low, high);
  s.electionDeadline = s.now + s.electionTimeoutMs;
}

/** How many other voters announced a higher and a lower priority than this member's own. */
function rankByPriority(s: PaxosState): { readonly above: number; readonly below: number } {
  let above = 0;
  let below = 0;
  const { voters } = s.membership;
  for (const [id, priority] of s.priorities) {
    if (!voters.includes(id)) continue;
    if (priority > s.options.priority) above++;
    else if (priority < s.options.priority) below++;
  }
  return { above, below };
}

/**
 * A message that only the leader of `round` sends: follow it. False: it cannot be, this round has another leader.
 */
export function onLeaderMessage(s: PaxosState, from: MemberId, round: number): boolean {
  const wasLost = s.leaderLinkLost && round === s.round;
  if (round > s.round) {
    becomeFollower(s, round, from, `${formatId(from)} leads round ${round}`);
  } else if (s.role === "leader" || (s.leader !== 0n && s.leader !== from)) {
    s.notice("warn", `${formatId(from)} claims to lead round ${round}, which ${formatId(s.leader)} leads`, {
      from: formatId(from),
    });
    return false;
  } else if (s.role !== "follower") {
    becomeFollower(s, round, from, `${formatId(from)} leads this round`);
  } else {
    setLeader(s, from);
  }
  // Who entered the round by hearsay has promised it to nobody: now it is taken.
  if (s.proposer === 0n) {
    s.proposer = from;
    s.saveState();
  }
  s.leaderContact = s.now;
  s.leaderLinkLost = false;
  // A dead leader's last words may come behind the news of its end: it must be heard once more.
  s.earlyElectionAt = wasLost ? s.now + 2 * s.options.heartbeatIntervalMs : null;
  s.earlyAttempts = 0;
  s.electionDeadline = s.now + s.electionTimeoutMs;
  return true;
}
