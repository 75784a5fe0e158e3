/** Tracks a leader's contact with its peers and detects their restarts. */

import { recordRestart, recordTrust } from "../common/peer-health.ts";
import type { Envelope } from "./messages.ts";
import type { Progress } from "./progress.ts";
import { sendLeaderInfo } from "./sending.ts";
import type { Leadership, ZabState } from "./state.ts";

/**
 * Records contact with the peer and checks its incarnation. If it matches, also records whether the peer is trusted.
 * Returns false if the incarnation differs or is not known yet, in which case the message must be ignored.
 *
 * A different incarnation that echoes the current session means that the peer has restarted. Its earlier
 * acknowledgements are then discarded, and it must acknowledge the epoch again. A different incarnation with another
 * session is a delayed message from before a restart.
 */
export function checkIncarnation(
  s: ZabState,
  leadership: Leadership,
  p: Progress,
  envelope: Envelope,
  session: number,
): boolean {
  p.lastResponseAt = s.now;
  if (p.incarnation === 0) return false;
  if (envelope.incarnation !== p.incarnation) {
    if (session === p.session) onPeerRestarted(s, leadership, p);
    return false;
  }
  recordTrust(s, leadership, p, envelope.untrusted);
  return true;
}

/** Resets the state of a restarted peer and sends it LEADERINFO again. */
export function onPeerRestarted(s: ZabState, leadership: Leadership, p: Progress): void {
  recordRestart(s, p);
  leadership.acceptances.delete(p.id);
  sendLeaderInfo(s, leadership, p);
}
