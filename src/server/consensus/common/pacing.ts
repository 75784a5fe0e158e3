/**
 * Decides when a leader sends entries and the commit index to each peer.
 *
 * Both are sent immediately to a peer on which a forwarded proposal or read waits for them. New entries also go
 * immediately to peers with watchers, and to as many fast peers as a quorum needs. A peer with watchers gets the commit
 * index immediately only if it forwarded a proposal or a read within the last election timeout.
 *
 * Anything else may be deferred by up to `maxSendDelayMs`, so that several commits share one message and one fsync.
 * For a peer without watchers, each new entry or commit restarts that delay, up to `MAX_DELAYS` times its length.
 * This only delays messages, as the network may, so the commit rule is unaffected.
 */
import type { MemberId } from "../../../environment.ts";
import type { BaseProgress, Deferral } from "./progress.ts";
import type { BaseLeadership, EngineState } from "./state.ts";

/**
 * Above this many uncommitted bytes no entries are deferred, because the data outweighs the cost of a message.
 */
const MAX_DEFERRED_BYTES = 4096;
const MAX_DELAYS = 5;

/** The protocol-specific operations that `sendPaced` uses to send entries and the commit index to a peer. */
export interface Sender<S, L, P> {
  sendEntries(s: S, p: P, leadership: L): void;
  lacksCommit(s: S, p: P): boolean;
  sendCommit(s: S, p: P, leadership: L): void;
}

/** Sends the messages that are due, and sets `leadership.deferredSendAt` to when the next deferred one is due. */
export function sendPaced<S extends EngineState, L extends BaseLeadership<P>, P extends BaseProgress>(
  s: S,
  leadership: L,
  sender: Sender<S, L, P>,
): void {
  const { lastIndex } = s.log;
  const delayMs = s.options.maxSendDelayMs ?? 0;
  const peers: P[] = [];
  let hasUnsentEntries = false;
  for (const p of leadership.progress.values()) {
    peers.push(p);
    p.roundTrip.recordDurable(Math.min(p.match, s.writes.durableIndex), s.now, delayMs);
    hasUnsentEntries ||= p.next <= lastIndex;
  }
  const deferred = hasUnsentEntries ? deferrablePeers(s, leadership, peers, delayMs) : NO_PEERS;
  for (const p of peers) {
    if (deferred.includes(p)) continue;
    const { next } = p;
    sender.sendEntries(s, p, leadership);
    if (p.next > next) p.roundTrip.recordSend(p.next - 1, s.now);
  }
  let nextSendAt: number | null = null;
  for (const p of peers) {
    let isDeferred = deferred.includes(p);
    if (!isDeferred && leadership.deferredSendAt !== null && sender.lacksCommit(s, p)) {
      isDeferred = delayMs > 0 && !isDue(s, p);
      if (!isDeferred) sender.sendCommit(s, p, leadership);
    }
    p.deferral = isDeferred ? defer(s, p, delayMs) : null;
    if (p.deferral !== null) nextSendAt = Math.min(p.deferral.dueAt, nextSendAt ?? p.deferral.dueAt);
  }
  leadership.deferredSendAt = nextSendAt;
}

function defer(s: EngineState, { deferral, hasWatchers }: BaseProgress, delayMs: number): Deferral {
  const progress = s.log.lastIndex + s.commit;
  const dueAt = s.now + delayMs;
  if (deferral === null) return { dueAt, deadline: s.now + MAX_DELAYS * delayMs, progress };
  if (hasWatchers || progress === deferral.progress) return deferral;
  return { dueAt: Math.min(dueAt, deferral.deadline), deadline: deferral.deadline, progress };
}

/**
 * Records that a client of `peer` is waiting for `index` to be applied on that peer. If the peer has watchers, it is
 * also sent every new commit index immediately for the next election timeout.
 */
export function onPeerWaiting(s: EngineState, peer: MemberId, index: number): void {
  const p = s.activeLeadership?.progress.get(peer);
  if (p === undefined) return;
  p.awaitedIndex = Math.max(p.awaitedIndex, index);
  p.eagerUntil = s.now + s.options.electionTimeoutMs;
}

/** Records whether `peer` has watchers: clients that wait for every commit. Ignored on a non-leader. */
export function onWatchers(s: EngineState, peer: MemberId, present: boolean): void {
  const p = s.activeLeadership?.progress.get(peer);
  if (p !== undefined) p.hasWatchers = present;
}

const NO_PEERS: readonly BaseProgress[] = [];

/** Whether sending to this peer can no longer be deferred: the delay has elapsed, or its clients are waiting. */
function isDue(s: EngineState, p: BaseProgress): boolean {
  if (p.deferral !== null && s.now >= p.deferral.dueAt) return true;
  return p.sentCommit < p.awaitedIndex || p.next <= p.awaitedIndex || (p.hasWatchers && s.now < p.eagerUntil);
}

/** Returns the peers whose new entries can be deferred, because faster peers form a quorum. */
function deferrablePeers(
  s: EngineState,
  leadership: BaseLeadership,
  peers: readonly BaseProgress[],
  delayMs: number,
): readonly BaseProgress[] {
  if (delayMs === 0 || leadership.uncommittedBytes > MAX_DEFERRED_BYTES || leadership.transfer !== null)
    return NO_PEERS;
  const { lastIndex } = s.log;
  const deferred = peers.filter((p) => p.next <= lastIndex && canDefer(s, p));
  if (deferred.length === 0 || s.commit === lastIndex) return deferred;
  // Slowest first, so that the loop below stops deferring the fastest peers until they form a quorum.
  deferred.sort((a, b) => b.roundTrip.averageMs - a.roundTrip.averageMs);
  const acknowledgesSoon = (id: MemberId): boolean => {
    const p = leadership.progress.get(id);
    if (p === undefined) return id === s.id;
    return isHealthy(p) && p.roundTrip.isBelow(delayMs, s.now) && !deferred.includes(p);
  };
  while (deferred.length > 0 && !s.hasCommitQuorum(acknowledgesSoon)) deferred.pop();
  return deferred;
}

/**
 * Whether new entries for this peer may be deferred. A peer that lacks committed entries for any reason other than
 * deferral is catching up, and must not be slowed down.
 */
function canDefer(s: EngineState, p: BaseProgress): boolean {
  return !p.hasWatchers && (p.deferral !== null || p.next > s.commit) && isHealthy(p) && !isDue(s, p);
}

function isHealthy(p: BaseProgress): boolean {
  return p.state === "replicate" && p.isFollowing && !p.learner && !p.untrusted && !p.stalled && p.removal === null;
}
