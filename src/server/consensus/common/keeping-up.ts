/**
 * Decides since when each peer has kept up with the log. Under continuous writes, a distant peer's acknowledgements are
 * always a round trip late. A lag is therefore accepted if it does not grow, and if the peer's heartbeat responses are
 * about as late.
 */
import type { BaseLeadership, EngineState } from "./state.ts";

/** Updates each peer's `caughtUpSince`. Called before each periodic heartbeat. */
export function trackKeepingUp(s: EngineState, leadership: BaseLeadership): void {
  const { electionTimeoutMs } = s.options;
  const { recentHeartbeats: recent } = leadership;
  // A transfer pauses writes for about twice the lag, and is aborted after an election timeout.
  while (recent.length > 1 && (recent[0]?.at ?? 0) < s.now - electionTimeoutMs / 2) recent.shift();
  for (const p of leadership.progress.values()) {
    const lag = recent.filter(({ commit }) => p.match < commit).length;
    const inFlight = recent.filter(({ previousRound }) => p.heartbeatRound <= previousRound).length;
    const isActive = p.lastResponseAt >= s.now - electionTimeoutMs && !p.untrusted && !p.stalled;
    if (!isActive || p.state !== "replicate" || lag === recent.length || lag > inFlight + 1) {
      p.caughtUpSince = Number.POSITIVE_INFINITY;
    } else if (p.caughtUpSince === Number.POSITIVE_INFINITY || lag > p.acceptedLag) {
      p.caughtUpSince = s.now;
      p.acceptedLag = lag;
    }
  }
  recent.push({ at: s.now, commit: s.commit, previousRound: leadership.heartbeatRound });
}
