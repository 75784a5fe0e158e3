/** The member state that Raft, Paxos and Zab have in common. Each protocol extends it in its own state.ts. */

import type { MemberId } from "../../../environment.ts";
import { type EngineOptions, type EngineStart, EntryKind, type Notice, type Role } from "../engine.ts";
import { decodeMembershipEntry, emptyMembership, hasQuorum, type Membership, quorumValue } from "../membership.ts";
import { SeededRandom } from "../random.ts";
import { EntryLog } from "./entry-log.ts";
import { formatId } from "./format-id.ts";
import { ForwardedReads } from "./forwarded-reads.ts";
import type { LeaderReads } from "./leader-reads.ts";
import { MembershipLog } from "./memberships.ts";
import { Outbox } from "./outbox.ts";
import { PrioritySuspension } from "./priority-suspension.ts";
import type { BaseProgress } from "./progress.ts";
import { SilenceDetector } from "./silence-detector.ts";
import { TransferBackoff } from "./transfer-backoff.ts";
import { Writes } from "./writes.ts";

export interface Transfer {
  readonly to: MemberId;
  /** When the transfer is aborted if the target has not taken over. */
  readonly deadline: number;
  /** True once the target has been asked to start its election. */
  takeOverSent: boolean;
}

/** Leader-only state. It is dropped as a whole when the leadership ends. */
export interface BaseLeadership<P extends BaseProgress = BaseProgress> {
  /** One record for each other member, and for each removed member that is still being sent its removal. */
  readonly progress: Map<MemberId, P>;
  /** Size of the proposed entries that are not committed yet, with `entryOverheadBytes` each. */
  uncommittedBytes: number;
  /** Number of the latest heartbeat round. */
  heartbeatRound: number;
  nextHeartbeatAt: number;
  /** The latest periodic heartbeats, oldest first, against which keeping-up.ts measures a peer's lag. */
  readonly recentHeartbeats: { readonly at: number; readonly commit: number; readonly previousRound: number }[];
  transfer: Transfer | null;
  /**
   * True once a peer has been asked to take over. It may do so at any time, so lease reads are disabled for the rest of
   * the epoch.
   */
  leaseForfeited: boolean;
  readonly reads: LeaderReads;
  /** When the next deferred entries or commit index are due, or null if nothing is deferred. */
  deferredSendAt: number | null;
}

/** The part of the persisted state that every protocol has. */
interface SavedState {
  readonly epoch: number;
  readonly commit: number;
  readonly untrusted: boolean;
  /** The duration of the lease promise that the member must honor after a restart (reads.ts), or 0. */
  readonly leaseDurationMs: number;
}

/** The messages for forwarded reads, which every protocol's codec supports. */
type ReadMessage =
  | { readonly type: "readRequest"; readonly token: number }
  | { readonly type: "readResponse"; readonly token: number; readonly index: number; readonly ok: boolean };

export abstract class EngineState<L extends BaseLeadership = BaseLeadership> {
  readonly options: EngineOptions;
  readonly id: MemberId;
  readonly random: SeededRandom;
  /** Chosen randomly at each start, so that peers can detect a restart. Never 0. */
  readonly incarnation: number;
  readonly log: EntryLog;
  readonly memberships: MembershipLog;
  readonly writes: Writes;
  readonly out: Outbox = new Outbox();

  now: number;
  lastTickAt: number;
  /** True if the last tick was late, so its timeout checks were skipped. */
  paused = false;
  /** The factor by which the timeouts for peers and the disk are extended. Above 1 only during CPU starvation. */
  timeoutFactor = 1;
  /** When this member starts an election, unless it hears from a leader first. */
  abstract electionDeadline: number;
  /** When it starts one sooner, because it suspects its leader or has lost the link. Otherwise null. */
  abstract earlyElectionAt: number | null;
  role: Role = "follower";
  /** The established leader, or 0n if unknown. */
  leader: MemberId = 0n;
  /** Raft's term, Paxos's promised ballot number, Zab's accepted epoch. */
  epoch: number;
  commit: number;
  /** Last index emitted as committed, or covered by a snapshot. */
  emitted: number;
  applied: number;
  /** Index of the latest snapshot. */
  snapshotIndex: number;
  /** True if the disk may have lost entries that this member acknowledged. */
  untrusted: boolean;
  /** Set once a write has been in flight for over `diskStallMs`. Cleared once none is older than half of that. */
  diskStalled = false;
  leadership: L | null = null;
  readonly silence: SilenceDetector;

  /** Until this time, this member helps to elect only `leaseHolder`, which may be serving lease reads. */
  grantedLeaseExpiresAt: number;
  /** The leader that received the latest lease promise, or 0n if it is unknown, as after a restart. */
  leaseHolder: MemberId = 0n;
  /**
   * The duration in ms of the lease promise in the persisted state. `#leaseWriteNumber` is the number of the write that
   * persists it.
   */
  #savedLeaseMs: number;
  #leaseWriteNumber = 0;

  readonly forwardedReads: ForwardedReads;
  /** The leadership priority that each peer last reported. */
  readonly priorities: Map<MemberId, number> = new Map();
  readonly transferBackoff: TransferBackoff;
  readonly prioritySuspension: PrioritySuspension = new PrioritySuspension();
  /** The number of invalid peer messages since the start (dropped-messages.ts). */
  droppedMessages = 0;

  constructor(options: EngineOptions, start: EngineStart, now: number, saved: SavedState) {
    this.options = options;
    this.id = options.id;
    this.now = now;
    this.lastTickAt = now;
    this.random = new SeededRandom(options.seed);
    this.incarnation = this.random.uint32() || 1;
    this.transferBackoff = new TransferBackoff(options.electionTimeoutMs);
    this.silence = new SilenceDetector(options);
    this.forwardedReads = new ForwardedReads(this.incarnation);
    const base = start.snapshot ?? { epoch: 0, index: 0, membership: emptyMembership };
    this.log = new EntryLog(base, start.entries, options.maxMessageBytes);
    this.memberships = new MembershipLog(base.membership, base.index);
    for (const entry of start.entries) {
      if (entry.kind !== EntryKind.membership) continue;
      this.memberships.append(entry.index, decodeMembershipEntry(entry.data).membership);
    }
    this.writes = new Writes(this.log.lastIndex);
    this.epoch = saved.epoch;
    // The log's epoch can exceed the saved one, because a snapshot can reach the disk before the write that persists
    // its epoch.
    if (this.log.lastEpoch > this.epoch) {
      this.epoch = this.log.lastEpoch;
      this.saveState();
    }
    this.snapshotIndex = base.index;
    this.emitted = base.index;
    this.applied = base.index;
    const knownCommit = Math.max(saved.commit, start.commit ?? 0);
    // Ignore the saved commit index of an untrusted log: if the storage lost its last writes, a committed index may
    // still hold an old entry that those writes had replaced.
    this.commit = start.untrusted ? base.index : Math.max(base.index, Math.min(knownCommit, this.log.lastIndex));
    this.untrusted = saved.untrusted || start.untrusted;
    if (this.untrusted && !saved.untrusted) this.saveState();
    this.#savedLeaseMs = saved.leaseDurationMs;
    const wantedLeaseMs = options.leaseReads ? options.electionTimeoutMs : 0;
    // The time of the last lease promise before the restart is unknown, so honor the promise for its full duration from
    // now.
    this.grantedLeaseExpiresAt = saved.leaseDurationMs > 0 ? now + saved.leaseDurationMs : Number.NEGATIVE_INFINITY;
    if (wantedLeaseMs > saved.leaseDurationMs) this.saveState();
  }

  /** Whether this member leads and has committed an entry of its own epoch. */
  abstract get committedInEpoch(): boolean;

  /** Encodes the state to persist with the write that is being issued. */
  abstract encodeState(): Uint8Array;

  abstract send(to: MemberId, message: ReadMessage): void;

  /** Tells the target of a leadership transfer to start its election. */
  abstract sendTakeOver(to: MemberId): void;

  /** Protocol-specific details for the report of a violated invariant. */
  abstract describe(): string;

  /** The leader state once leadership is established, or null. In Zab, a candidate already has a `leadership`. */
  get activeLeadership(): L | null {
    return this.role === "leader" ? this.leadership : null;
  }

  /** The priority in effect. A suspension does not apply to a leader, so that it causes no election of its own. */
  get priority(): number {
    const { priority } = this.options;
    return this.role !== "leader" && this.prioritySuspension.isActive(this.now) ? Math.min(priority, 0) : priority;
  }

  /** The membership in effect. */
  get membership(): Membership {
    return this.memberships.active;
  }

  /** The highest index that may be emitted as committed. */
  get maxEmittableIndex(): number {
    return this.commit;
  }

  /** The target of the leadership transfer in progress, or 0n if there is none. */
  get transferee(): MemberId {
    return this.leadership?.transfer?.to ?? 0n;
  }

  /** The size of a flexible commit quorum, or undefined if commits need a majority. */
  get phase2Quorum(): number | undefined {
    return undefined;
  }

  /** Whether these members can commit an entry. Such a quorum intersects every election quorum. */
  hasCommitQuorum(agrees: (id: MemberId) => boolean): boolean {
    return hasQuorum(this.membership, agrees);
  }

  hasElectionQuorum(agrees: (id: MemberId) => boolean): boolean {
    return hasQuorum(this.membership, agrees);
  }

  /** The highest value that a commit quorum has reached. */
  commitQuorumValue(reached: (id: MemberId) => number): number {
    return quorumValue(this.membership, reached);
  }

  /** Marks the persistent state as changed, so that the next write includes it. */
  saveState(): void {
    this.writes.markStateChanged();
  }

  /**
   * Returns the duration of the lease promise to persist, in ms, and records which write carries it. Called by
   * `encodeState`.
   */
  protected saveLeaseDuration(): number {
    const { leaseReads, electionTimeoutMs } = this.options;
    const wantedMs = leaseReads ? Math.ceil(electionTimeoutMs) : 0;
    // A longer promise from before a restart stays on disk until it expires.
    const leaseMs = this.now < this.grantedLeaseExpiresAt ? Math.max(this.#savedLeaseMs, wantedMs) : wantedMs;
    if (leaseMs !== this.#savedLeaseMs) this.#leaseWriteNumber = this.writes.issued;
    this.#savedLeaseMs = leaseMs;
    return leaseMs;
  }

  /**
   * The duration in ms of the lease promise that this member may make now. It is 0 unless the member would honor the
   * promise after a crash. It ends when this member would suspect the leader, so that it does not delay a failover.
   */
  get grantableLeaseMs(): number {
    const { leaseReads, electionTimeoutMs } = this.options;
    if (!leaseReads || this.#savedLeaseMs < electionTimeoutMs) return 0;
    return this.writes.durable >= this.#leaseWriteNumber ? Math.floor(this.silence.timeoutMs) : 0;
  }

  /** The number of the write that covers all changes so far, or 0 if they are all durable. */
  get barrier(): number {
    return this.writes.barrier(this.log);
  }

  notice(level: Notice["level"], message: string, fields: Readonly<Record<string, unknown>> = {}): void {
    this.out.notices.push({ level, message, fields: { member: formatId(this.id), epoch: this.epoch, ...fields } });
  }
}

export function isOnlyVoter(s: EngineState): boolean {
  const { voters, outgoing } = s.membership;
  return voters.length === 1 && voters[0] === s.id && outgoing.every((id) => id === s.id);
}

/** Names the leader, for the detail of a "not leader" refusal. */
export function leaderHint(s: EngineState): string {
  return s.leader === 0n ? "no leader is known" : `${formatId(s.leader)} leads epoch ${s.epoch}`;
}
