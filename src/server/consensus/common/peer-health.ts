/** Tracks the health of a leader's peers: restarts, lost data, stalled disks and check-quorum. */

import type { MemberId } from "../../../environment.ts";
import { formatId } from "./format-id.ts";
import type { BaseProgress } from "./progress.ts";
import type { BaseLeadership, EngineState } from "./state.ts";

/**
 * Checks the incarnation and session of a Raft or Paxos response, and returns false if the response must be ignored. A
 * new incarnation in the current session means that the peer restarted, so its acknowledgements are discarded and a new
 * session begins. An unknown incarnation in an older session indicates a delayed message from before a restart.
 */
export function acceptResponse(
  s: EngineState,
  leadership: BaseLeadership,
  p: BaseProgress,
  incarnation: number,
  session: number,
  untrusted: boolean,
): boolean {
  p.lastResponseAt = s.now;
  if (incarnation !== p.incarnation) {
    if (session !== p.session) return false;
    if (p.incarnation !== 0) {
      recordRestart(s, p);
      return false;
    }
    p.incarnation = incarnation;
  }
  recordTrust(s, leadership, p, untrusted);
  return true;
}

/** Logs that the peer restarted, and discards its earlier acknowledgements. */
export function recordRestart(s: EngineState, p: BaseProgress): void {
  s.notice("info", `${formatId(p.id)} restarted: probing its log again`, { peer: formatId(p.id), match: p.match });
  p.resetAfterRestart();
}

/** Records whether the peer reports that it may have lost acknowledged entries. */
export function recordTrust(s: EngineState, leadership: BaseLeadership, p: BaseProgress, untrusted: boolean): void {
  if (untrusted && p.recovery === null) {
    p.recovery = { heartbeatRound: leadership.heartbeatRound + 1, index: s.log.lastIndex };
    s.notice(
      "warn",
      `${formatId(p.id)} may have lost acknowledged entries: excluded from quorums until it catches up`,
      {
        peer: formatId(p.id),
        recoveryIndex: s.log.lastIndex,
      },
    );
  } else if (!untrusted && p.untrusted) {
    p.recovery = null;
    s.notice("info", `${formatId(p.id)} has recovered and counts toward quorums again`, { peer: formatId(p.id) });
  }
  p.untrusted = untrusted;
}

/** Records, on a leader, that the peer is running but that its responses may be waiting behind other data. */
export function recordTraffic(s: EngineState, peer: MemberId): void {
  const p = s.leadership?.progress.get(peer);
  if (p !== undefined) p.lastTrafficAt = s.now;
}

/** Whether a quorum responded or transferred data within the last election timeout. Untrusted peers do not count. */
export function isQuorumActive(s: EngineState, leadership: BaseLeadership): boolean {
  return s.hasCommitQuorum((id) => id === s.id || isRecentlyActive(s, leadership.progress.get(id)));
}

/**
 * Whether another leader might make progress where this one cannot: entries await commit and too few reachable peers
 * can write, but the other members that are not known to be stalled could elect a leader and commit.
 */
export function isBlockedByStalledPeers(s: EngineState, leadership: BaseLeadership): boolean {
  if (s.log.lastIndex === s.commit) return false;
  const isStalled = (id: MemberId): boolean => leadership.progress.get(id)?.stalled === true;
  const canWrite = (id: MemberId): boolean =>
    id === s.id || (isRecentlyActive(s, leadership.progress.get(id)) && !isStalled(id));
  if (s.hasCommitQuorum(canWrite)) return false;
  const isOtherWritableMember = (id: MemberId): boolean => id !== s.id && !isStalled(id);
  return s.hasElectionQuorum(isOtherWritableMember) && s.hasCommitQuorum(isOtherWritableMember);
}

function isRecentlyActive(s: EngineState, p: BaseProgress | undefined): boolean {
  if (p === undefined || p.untrusted) return false;
  return Math.max(p.lastResponseAt, p.lastTrafficAt) >= s.now - s.timeoutFactor * s.options.electionTimeoutMs;
}
