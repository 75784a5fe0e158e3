/** Following: how a member takes up another's leadership, or gives up its own. */

import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { refuseForwardedReads, refuseLeaderReads } from "../common/reads.ts";
import type { ZabState } from "./state.ts";

export function setLeader(s: ZabState, leader: MemberId): void {
  if (leader === s.leader) return;
  refuseForwardedReads(s, "the leader changed");
  s.leader = leader;
  if (leader !== 0n) {
    s.failures = 0;
    s.isCutOff = false;
  }
  if (leader !== 0n && leader !== s.id) {
    s.notice("info", `follows ${formatId(leader)} in epoch ${s.epoch}`, { leader: formatId(leader) });
  }
}

/** Draws how long silence is borne from now on. */
export function resetElectionTimeout(s: ZabState): void {
  const minTimeoutMs = s.options.electionTimeoutMs;
  s.timeoutMs = s.random.between(minTimeoutMs, 2 * minTimeoutMs);
  s.deadline = s.now + s.timeoutMs;
}

/** A leadership, established or not, is over. */
export function endLeadership(s: ZabState, reason: string): void {
  if (s.lead === null) return;
  s.notice(s.role === "leader" ? "warn" : "debug", `${s.role} gives up epoch ${s.epoch}: ${reason}`);
  refuseLeaderReads(s, s.lead, reason);
  s.lead = null;
}

/** Waits to be led by whoever will be found. */
export function stepDown(s: ZabState, reason: string): void {
  endLeadership(s, reason);
  s.role = "follower";
  s.lastLeaderContact = Number.NEGATIVE_INFINITY;
  setLeader(s, 0n);
  resetElectionTimeout(s);
}

/**
 * An epoch above all that this member takes part in: nothing of an earlier one is acknowledged any more. Saved before
 * anything is said in it.
 * @param from whom the acceptance helps; 0n: nobody, the epoch has its leader.
 */
export function acceptEpoch(s: ZabState, epoch: number, from: MemberId): void {
  assert(epoch > s.epoch, `epoch ${epoch} does not follow ${s.epoch}`);
  s.epoch = epoch;
  s.acceptedFrom = from;
  s.ack = null;
  s.saveState();
}

/** Is with `host` in the epoch it has accepted; what the host sends begins anew. */
export function join(s: ZabState, leader: MemberId, reason: string): void {
  endLeadership(s, reason);
  s.role = "follower";
  s.joinedLeader = leader;
  s.leaderLinkLost = false;
  s.stream = null;
  s.ack = null;
  setLeader(s, 0n);
  resetElectionTimeout(s);
}

/** The host of this epoch was heard: it lives. `leads`: it says that a quorum follows it. */
export function recordLeaderContact(s: ZabState, leads: boolean): void {
  if (s.role === "preCandidate") s.role = "follower";
  s.lastLeaderContact = s.now;
  // A dead host's last words may come behind the news of its end: it must be heard once more.
  s.earlyElectionAt = s.leaderLinkLost ? s.now + 2 * s.options.heartbeatIntervalMs : null;
  s.leaderLinkLost = false;
  s.deadline = s.now + s.timeoutMs;
  if (leads && s.leader === 0n) setLeader(s, s.joinedLeader);
}
