/**
 * Changing who takes part.
 *
 * A change in slot i governs the slots behind i, from when it is decided: slot i itself is decided by the old members, and
 * the leader proposes nothing behind it before. So there is never a doubt who decides a slot, and one step may replace
 * everybody; no joint membership is needed. The first value behind a change is a no-op: once the new members have decided
 * it, a quorum of them knows for ever (decided.ts) that the change is decided, and the old ones may go.
 *
 * A change in one round needs no phase 1 with the new members, because nobody else can have proposed behind it in a lower
 * round; a new leader that finds one that may have been chosen does (proposer.ts, proof in docs/internals/paxos.md).
 */

import type { MemberId } from "../../../environment.ts";
import { updateProgress, type ValidChange } from "../common/reconfiguration.ts";
import { type Entry, EntryKind } from "../engine.ts";
import { describeMembership, encodeMembershipEntry } from "../membership.ts";
import { newProgress, proposeOwn } from "./leadership.ts";
import type { Leadership, PaxosState } from "./state.ts";

export function proposeMembership(s: PaxosState, lead: Leadership, change: ValidChange, context: Uint8Array): Entry {
  const next = change.kind === "joint" ? change.target : change.next;
  const entry = proposeOwn(s, lead, EntryKind.membership, encodeMembershipEntry({ membership: next, context }));
  proposeOwn(s, lead, EntryKind.noop, new Uint8Array(0));
  s.notice("info", `membership from slot ${entry.index} on: ${describeMembership(next)}`, { index: entry.index });
  updateProgress(s, lead, next, entry.index, addPeer);
  return entry;
}

function addPeer(s: PaxosState, lead: Leadership, id: MemberId): void {
  lead.progress.set(id, newProgress(s, id));
}

/** Lets go of removed peers that know it, or that were silent for long. */
export function dropRemovedPeers(s: PaxosState, lead: Leadership): void {
  for (const [id, { departing, match, sentCommit }] of lead.progress) {
    if (departing === null || s.decided <= departing.index) continue;
    const notified = match > departing.index && sentCommit > departing.index;
    if (notified || s.now >= departing.until) lead.progress.delete(id);
  }
}
