/**
 * Transfers leadership (Raft thesis §3.10), on request or to a member of higher priority. The leader refuses proposals,
 * waits until the target has the whole log, then tells it to take over. A leader that resigns does not wait: see
 * `nominateSuccessor`.
 */

import type { MemberId } from "../../../environment.ts";
import { formatId } from "./format-id.ts";
import { trackKeepingUp } from "./keeping-up.ts";
import type { BaseProgress } from "./progress.ts";
import { type BaseLeadership, type EngineState, leaderHint } from "./state.ts";

/** Handles a transfer request. If `to` is 0n, the best successor is selected. */
export function onTransfer(s: EngineState, id: number, to: MemberId): void {
  const { activeLeadership: leadership, out } = s;
  if (leadership === null) {
    out.refuse(id, "not leader", leaderHint(s));
    return;
  }
  const target = to === 0n ? (bestSuccessor(s, leadership)?.id ?? 0n) : to;
  if (target === 0n) {
    out.refuse(id, "bad transferee", "no other voter is available to take over");
  } else if (target === s.id) {
    // A transfer to the leader itself only cancels the transfer in progress.
    if (leadership.transfer !== null) abortTransfer(s, leadership, "a transfer to the current leader was requested");
  } else if (!s.membership.voters.includes(target)) {
    out.refuse(id, "bad transferee", `${formatId(target)} is not a voter`);
  } else if (leadership.progress.get(target)?.untrusted === true) {
    out.refuse(id, "bad transferee", `${formatId(target)} has not recovered from the loss of entries`);
  } else if (leadership.transfer?.to !== target) {
    startTransfer(s, leadership, target);
  }
}

function startTransfer(s: EngineState, leadership: BaseLeadership, to: MemberId): void {
  leadership.transfer = { to, deadline: s.now + s.options.electionTimeoutMs, takeOverSent: false };
  s.notice("info", `transferring leadership to ${formatId(to)}`, { to: formatId(to) });
}

/** Tells the target to take over as soon as it has the whole log. */
export function continueTransfer(s: EngineState, leadership: BaseLeadership): void {
  const { transfer } = leadership;
  if (transfer === null || transfer.takeOverSent) return;
  const p = leadership.progress.get(transfer.to);
  if (p === undefined || !p.isFollowing || p.match < s.log.lastIndex) return;
  transfer.takeOverSent = true;
  requestTakeOver(s, leadership, p.id);
}

function requestTakeOver(s: EngineState, leadership: BaseLeadership, to: MemberId): void {
  // The target may now win at any time in this epoch, even after the transfer is aborted here.
  leadership.leaseForfeited = true;
  s.sendTakeOver(to);
}

export function abortTransfer(s: EngineState, leadership: BaseLeadership, reason: string): void {
  if (leadership.transfer === null) return;
  s.notice("warn", `leadership transfer aborted: ${reason}`, { to: formatId(leadership.transfer.to) });
  leadership.transfer = null;
}

export function tickTransfer(s: EngineState, leadership: BaseLeadership): void {
  const { transfer } = leadership;
  if (transfer !== null && s.now >= transfer.deadline) {
    abortTransfer(s, leadership, `${formatId(transfer.to)} did not take over within ${s.options.electionTimeoutMs} ms`);
  }
}

/** The healthy, recently active voter with the longest log. Priority breaks ties. */
function bestSuccessor(s: EngineState, leadership: BaseLeadership): BaseProgress | null {
  let best: BaseProgress | null = null;
  const priorityOf = (p: BaseProgress): number => s.priorities.get(p.id) ?? 0;
  for (const p of leadership.progress.values()) {
    if (!s.membership.voters.includes(p.id) || p.untrusted || p.stalled || !p.isFollowing) continue;
    if (p.lastResponseAt < s.now - s.options.electionTimeoutMs) continue;
    if (best === null || p.match > best.match || (p.match === best.match && priorityOf(p) > priorityOf(best))) best = p;
  }
  return best;
}

/**
 * Before stepping down, tells the best successor, if any, to take over. Returns `reason` with the successor's ID
 * appended, for logging.
 */
export function nominateSuccessor(s: EngineState, leadership: BaseLeadership, reason: string): string {
  const successor = bestSuccessor(s, leadership);
  if (successor === null) return reason;
  requestTakeOver(s, leadership, successor.id);
  return `${reason}; asked ${formatId(successor.id)} to take over`;
}

/**
 * Called once per heartbeat: transfers leadership to a member of higher priority that has kept up for two election
 * timeouts. Attempts back off (transfer-backoff.ts).
 * @param reconfiguring true while a membership change is in progress, which rules out a transfer.
 */
export function maybeTransferToPreferred(s: EngineState, leadership: BaseLeadership, reconfiguring: boolean): void {
  const { electionTimeoutMs, priority } = s.options;
  trackKeepingUp(s, leadership);
  let best: BaseProgress | null = null;
  for (const p of leadership.progress.values()) {
    const peerPriority = s.priorities.get(p.id) ?? priority;
    if (peerPriority <= priority || s.now < p.caughtUpSince + 2 * electionTimeoutMs) continue;
    if (!s.membership.voters.includes(p.id)) continue;
    if (best === null || peerPriority > (s.priorities.get(best.id) ?? priority)) best = p;
  }
  if (best === null || leadership.transfer !== null || !s.transferBackoff.hasElapsed(s.now)) return;
  if (!s.committedInEpoch || reconfiguring) return;
  s.transferBackoff.begin(s.now);
  startTransfer(s, leadership, best.id);
}

/** Handles the `abandoned` input. */
export function onAbandoned(s: EngineState, peer: MemberId): void {
  const { prioritySuspension: suspension, options } = s;
  if (options.priority <= 0 || !suspension.begin(s.now)) return;
  s.notice(
    "warn",
    `member ${formatId(peer)} allows an election because this member's data arrives slowly: ` +
      `if this member is replaced, its priority of ${options.priority} is suspended for ${suspension.durationMs / 60_000} min; ` +
      "check its network, then run `quorate move-leader` to return the leadership sooner",
    { peer: formatId(peer) },
  );
}
