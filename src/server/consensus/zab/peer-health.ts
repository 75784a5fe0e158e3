/** Which peers a leader hears, and in which of their lives. */

import { recordRestart, recordTrust } from "../common/peer-health.ts";
import type { Envelope } from "./messages.ts";
import type { Progress } from "./progress.ts";
import { sendLeaderInfo } from "./sending.ts";
import type { Leadership, ZabState } from "./state.ts";

/**
 * Looks at who speaks before what is said. Another incarnation than the known one, if it echoes the newest session, means
 * that the peer restarted: nothing its former life said counts any more, and it is asked to acknowledge the epoch anew.
 * Without that echo it is a voice of a former life. False: what was said does not count.
 */
export function checkIncarnation(
  s: ZabState,
  lead: Leadership,
  p: Progress,
  envelope: Envelope,
  session: number,
): boolean {
  p.lastResponseAt = s.now;
  if (p.incarnation === 0) return false;
  if (envelope.incarnation !== p.incarnation) {
    if (session === p.session) onPeerRestarted(s, lead, p);
    return false;
  }
  recordTrust(s, lead, p, envelope.untrusted);
  return true;
}

/** The peer restarted: begins with it from the start. */
export function onPeerRestarted(s: ZabState, lead: Leadership, p: Progress): void {
  recordRestart(s, p);
  lead.acceptances.delete(p.id);
  sendLeaderInfo(s, lead, p);
}
