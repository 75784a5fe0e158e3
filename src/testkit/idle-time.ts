/**
 * Skips the virtual time in which a healthy cluster would only exchange heartbeats, renew leases and poll.
 *
 * Timers of that kind are marked with `Scheduled.deferrable`. A skip ends before the first other event, and before the
 * first expiry of a lease that no client renews. All clocks advance by the time skipped, with three exceptions that
 * keep the cluster from mistaking the skip for an outage:
 *
 * - deferrable timers are postponed by the same time
 * - so are the deadlines of the leases that they renew, on the leader and on the client
 * - the consensus engines' time does not advance
 *
 * An unmarked timer makes skips shorter, but never wrong. Decisions depend only on the simulation's state, so runs stay
 * deterministic.
 */
import type { Engine } from "../server/consensus/engine.ts";
import type { EngineKind } from "../server/consensus/engines.ts";
import type { GroupReplica } from "../server/replica/replica.ts";
import type { LeaseId } from "../shared/wire/kv.ts";
import type { WorldMember } from "../simulator/cluster/world/member.ts";
import { Timer } from "../simulator/virtual/clock.ts";
import type { Action, Timeline } from "../simulator/virtual/timeline.ts";

/** Two ticks of a member. If they started nothing, no request is waiting for a tick. */
const QUIET_MS = 20;
/** A poll that ends this soon after a change may have read the store before it. */
const POLL_LATENCY_MS = 50;
/** Long enough for heartbeats and keepalives to detect a fault, and for the members and clients to react. */
const AFTER_FAULT_MS = 30_000;
/**
 * A new key on a session is a claim or a lock, whose holder may be waiting for real IO. That takes real time, in which
 * a skip could pass hours.
 */
const AFTER_CLAIM_MS = 30_000;
const MIN_SKIP_MS = 10;

export class IdleTime {
  readonly #timeline: Timeline;
  readonly #members: () => readonly WorldMember[];
  #skippedMs = 0;
  #topology = "";
  #faultAt = Number.NEGATIVE_INFINITY;
  #revision = 0;
  #changedAt = 0;
  /** The keys on live sessions, and when each was first seen. */
  #held = new Map<string, number>();
  #heldAtRevision = 0;
  #claimedAt = Number.NEGATIVE_INFINITY;
  #blockedLinks = 0;

  constructor(timeline: Timeline, members: () => readonly WorldMember[]) {
    this.#timeline = timeline;
    this.#members = members;
  }

  /** The number of links that are blocked. No time is skipped during a partition. */
  get blockedLinks(): number {
    return this.#blockedLinks;
  }

  set blockedLinks(count: number) {
    if (count !== this.#blockedLinks) this.#faultAt = this.#timeline.now;
    this.#blockedLinks = Math.max(0, count);
  }

  /** Returns a kind whose engines do not see skipped time, in which they would have missed every heartbeat. */
  hideSkips(kind: EngineKind): EngineKind {
    const create: EngineKind["create"] = (options, start, createdAt) => {
      const before = this.#skippedMs;
      const skippedMs = (): number => this.#skippedMs - before;
      const engine = kind.create(options, start, createdAt);
      return {
        step: (input, now) => engine.step(input, now - skippedMs()),
        effects() {
          const effects = engine.effects();
          return effects.wakeAt === null ? effects : { ...effects, wakeAt: effects.wakeAt + skippedMs() };
        },
        get status() {
          return engine.status;
        },
        entryAt: (index) => engine.entryAt(index),
      } satisfies Engine;
    };
    return { ...kind, create };
  }

  /** Records the state of the cluster that has just started. Later differences are faults. */
  start(): void {
    this.#stableLeader();
    this.#faultAt = Number.NEGATIVE_INFINITY;
  }

  /** Skips as much time as is idle, but not beyond `limit`. Call it between short runs of the timeline. */
  skip(limit: number): void {
    const timeline = this.#timeline;
    const { now } = timeline;
    const leader = this.#stableLeader();
    if (leader === null || now - timeline.busyAt < QUIET_MS) return;
    const deferred = new Set<Action>();
    const renewed = new Set<LeaseId>();
    let end = limit;
    timeline.forEach((action, time) => {
      const until = action instanceof Timer ? action.deferrableUntil(this.#changedAt + POLL_LATENCY_MS) : null;
      const lease = action.deferral?.lease;
      // The client of a revoked lease learns of it from the next renewal.
      if (until === null || time <= now || (lease !== undefined && leader.keyspace.leases.get(lease) === null)) {
        end = Math.min(end, time);
        return;
      }
      end = Math.min(end, until);
      deferred.add(action);
      if (lease !== undefined) renewed.add(lease);
    });
    if (this.#hasRecentClaim(leader, renewed)) return;
    // Whole milliseconds keep the sums of times exact.
    const ms = Math.floor(Math.min(end - now, leader.leasing.untilExpiryMs(renewed))) - 1;
    if (ms < MIN_SKIP_MS) return;
    for (const lease of renewed) leader.leasing.postpone(lease, ms);
    timeline.reschedule((action) => (action instanceof Timer && deferred.has(action) ? action.defer(ms) : null));
    timeline.skip(ms);
    this.#skippedMs += ms;
  }

  /** Returns the leader if no fault is recent or unresolved, and every running member has applied the whole log. */
  #stableLeader(): GroupReplica | null {
    const { now } = this.#timeline;
    const members = this.#members();
    const running = members.flatMap(({ replica }) => (replica === null ? [] : [{ replica, ...replica.status() }]));
    const leader = running.find(({ replica }) => replica.leasing.epoch !== 0);
    const states = members.map(({ state, paused, incarnations }) => `${state} ${paused} ${incarnations}`);
    const epoch = Math.max(...running.map(({ engine }) => engine.epoch));
    const topology = `${epoch} ${states.join()}`;
    if (topology !== this.#topology) this.#faultAt = now;
    this.#topology = topology;
    if (leader === undefined) return null;
    const { revision } = leader.replica.keyspace;
    if (revision !== this.#revision) this.#changedAt = now;
    this.#revision = revision;
    const isStable =
      this.#blockedLinks === 0 &&
      now - this.#faultAt >= AFTER_FAULT_MS &&
      members.every(({ up, serving, paused }) => !up || (serving && !paused)) &&
      running.every(({ engine, pending }) => pending === 0 && engine.applied === leader.engine.lastIndex);
    return isStable ? leader.replica : null;
  }

  #hasRecentClaim({ keyspace }: GroupReplica, sessions: ReadonlySet<LeaseId>): boolean {
    const { now } = this.#timeline;
    if (keyspace.revision !== this.#heldAtRevision) {
      this.#heldAtRevision = keyspace.revision;
      const keys = [...sessions].flatMap((id) => keyspace.leases.keys(id));
      this.#held = new Map(keys.map((key) => [key, this.#held.get(key) ?? now]));
      this.#claimedAt = [...this.#held.values()].reduce((a, b) => Math.max(a, b), Number.NEGATIVE_INFINITY);
    }
    return now - this.#claimedAt < AFTER_CLAIM_MS;
  }
}
