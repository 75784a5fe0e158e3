/**
 * The state of one Multi-Paxos member, which is both acceptor and learner. `candidacy` exists exactly while it runs
 * phase 1, and `leadership` exactly while it leads. The log holds each slot's accepted value, or an entry of kind
 * `hole`.
 */

import type { MemberId } from "../../../environment.ts";
import { assert, GrpcStatus, QuorateError } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { type BaseLeadership, EngineState } from "../common/state.ts";
import { type EngineOptions, type EngineStart, type Entry, EntryKind } from "../engine.ts";
import { isMember, type Membership } from "../membership.ts";
import { Ballots } from "./ballots.ts";
import type { Candidacy } from "./candidacy.ts";
import { encodeMessage } from "./codec.ts";
import { decodeHardState, emptyHardState, encodeHardState } from "./hard-state.ts";
import type { Message } from "./messages.ts";
import type { Progress } from "./progress.ts";
import { hasPhase1Quorum, hasPhase2Quorum, phase2QuorumReached } from "./quorums.ts";

/** State that exists only while this member is the leader. */
export interface Leadership extends BaseLeadership<Progress> {
  /** Slot of the no-op that started this leadership. `committedInEpoch` is true once it is decided. */
  readonly noopIndex: number;
  /**
   * The number of the write that persists the leader's own acceptance of the recovered values. The leader counts
   * towards a quorum only once that write is durable.
   */
  acceptWrite: number;
  /** Values queued for the slots after a pending membership change. They are proposed once the change is decided. */
  queued: Entry[];
}

export class PaxosState extends EngineState<Leadership> {
  /** The phase 2 quorum size, or 0 for a majority. See quorums.ts. */
  readonly phase2: number;
  /** The round in which each undecided slot was accepted. */
  readonly ballots: Ballots;

  /** The proposer to which the current round is promised, or 0n if there is none. */
  proposer: MemberId;
  /**
   * The decided index announced by this round's leader. This member decides only those slots up to it for which it
   * holds that leader's values.
   */
  leaderDecided = 0;
  candidacy: Candidacy | null = null;

  /** The current randomized election timeout. It expires at `electionDeadline`. */
  electionTimeoutMs = 0;
  electionDeadline = 0;
  /**
   * The time of an election scheduled before the timeout, for example because the link to the leader broke. Null if
   * there is none.
   */
  earlyElectionAt: number | null = null;
  /** The number of early elections started since the last contact with a leader. Limited by `maxEarlyAttempts`. */
  earlyElectionAttempts = 0;
  /** The time of the last accept or heartbeat from the leader. */
  lastLeaderContactAt: number = Number.NEGATIVE_INFINITY;
  /** True from the loss of the link to the leader until the link is up again or a leader makes contact. */
  leaderLinkLost = false;
  /**
   * The number of pre-votes from lagging candidates since a leader was last known. Only the first few are rejected (see
   * `rejectLaggingCandidate` in eligibility.ts).
   */
  lagRejections = 0;
  /** Responses to the current pre-vote, by member. True means granted. */
  readonly preVotes: Map<MemberId, boolean> = new Map();
  /** The number of promise replies sent in this incarnation and round. */
  promisesSent = 0;
  /** When a large message to or from this round's proposer was last sent or made progress, before it became leader. */
  proposerTrafficAt: number = Number.NEGATIVE_INFINITY;

  /** The acknowledgement to send at the end of the event-loop iteration. */
  ack: { readonly to: MemberId; readonly round: number; readonly session: number } | null = null;

  constructor(options: EngineOptions, start: EngineStart, now: number) {
    const saved = start.state === null ? emptyHardState : decodeHardState(start.state);
    super(options, start, now, { ...saved, epoch: saved.round, commit: saved.decided });
    this.phase2 = this.#checkPhase2(saved.phase2);
    // A snapshot may have raised the round, because a member that knows of a membership change is never in a round
    // below the one that proposed it (docs/internals/paxos.md). The saved proposer applies only to the saved round.
    this.proposer = this.round === saved.round ? saved.proposer : 0n;
    this.ballots = new Ballots(saved.runs.filter((run) => run.startSlot <= this.log.lastIndex));
    // If storage lost the tail of the log, the saved ballots may describe later writes than the log contains. Fall back
    // to each value's epoch, which is a lower bound on the round in which it was accepted.
    const ballotsUnreliable = start.untrusted || start.state === null;
    if (ballotsUnreliable) this.ballots.replace(this.decided + 1, this.#epochsFrom(this.decided + 1));
    if (ballotsUnreliable || this.ballots.runs.length < saved.runs.length) this.saveState();
    this.ballots.trim(this.decided);
  }

  /**
   * Returns the configured phase 2 size, and throws if it differs from the saved one. The size must never change,
   * because a phase 1 quorum must intersect the phase 2 quorums of all earlier rounds.
   */
  #checkPhase2(saved: number | null): number {
    const configured = this.options.flexibleQuorum?.phase2 ?? 0;
    if (saved === null) this.saveState();
    else if (saved !== configured) {
      const describeSize = (size: number): string => (size === 0 ? "a majority" : String(size));
      throw new QuorateError(
        "CONFIG",
        GrpcStatus.invalidArgument,
        `flexibleQuorum.phase2 is ${describeSize(configured)}: this member was initialized with ${describeSize(saved)}, which cannot be changed`,
      );
    }
    return configured;
  }

  /** Returns the epoch of each slot from `startSlot` to the end of the log, with 0 for a hole. */
  #epochsFrom(startSlot: number): number[] {
    const rounds: number[] = [];
    for (let index = startSlot; index <= this.log.lastIndex; index++) {
      const entry = this.log.at(index) as Entry;
      rounds.push(entry.kind === EntryKind.hole ? 0 : entry.epoch);
    }
    return rounds;
  }

  /** The Paxos name for `epoch`: the promised ballot. Proposals from lower rounds are rejected. */
  get round(): number {
    return this.epoch;
  }

  /** The Paxos name for `commit`: all slots up to this one are decided, and this member has their values. */
  get decided(): number {
    return this.commit;
  }

  override get phase2Quorum(): number | undefined {
    return this.options.flexibleQuorum?.phase2;
  }

  override hasCommitQuorum(agrees: (id: MemberId) => boolean): boolean {
    return hasPhase2Quorum(this.membership, this.phase2, agrees);
  }

  override hasElectionQuorum(agrees: (id: MemberId) => boolean): boolean {
    return hasPhase1Quorum(this.membership, this.phase2, agrees);
  }

  override commitQuorumValue(reached: (id: MemberId) => number): number {
    return phase2QuorumReached(this.membership, this.phase2, reached);
  }

  /** The membership that decides the next slot, as set by the latest decided change. */
  override get membership(): Membership {
    const { memberships, decided } = this;
    return memberships.activeIndex <= decided ? memberships.active : memberships.at(decided);
  }

  /** The slot of the change that set `membership`, or the snapshot's index if the membership came from a snapshot. */
  get membershipSlot(): number {
    return this.memberships.indexAt(this.decided);
  }

  /**
   * The highest slot that may be emitted as committed. A removed member withholds its own removal until a later slot is
   * decided, because the replica then shuts it down. Until then it may be needed to bring the new members up to date.
   */
  override get maxEmittableIndex(): number {
    const { decided, membership } = this;
    const isRemoved = membership.voters.length > 0 && !isMember(membership, this.id);
    return isRemoved && decided === this.membershipSlot ? decided - 1 : decided;
  }

  /** True if this member is the leader and the no-op that started its leadership is decided. */
  get committedInEpoch(): boolean {
    return this.leadership !== null && this.decided >= this.leadership.noopIndex;
  }

  encodeState(): Uint8Array {
    const leaseDurationMs = this.saveLeaseDuration();
    const { round, proposer, decided, untrusted, phase2 } = this;
    return encodeHardState({ round, proposer, decided, untrusted, leaseDurationMs, phase2, runs: this.ballots.runs });
  }

  /** Queues a message. It is held until write number `afterWrite` is durable; 0 means no wait. */
  send(to: MemberId, message: Message, afterWrite = 0): void {
    if (to === this.id) assert(false, "a member must not send a message to itself");
    const envelope = {
      round: this.round,
      incarnation: this.incarnation,
      priority: this.priority,
      untrusted: this.untrusted,
      stalled: this.diskStalled,
      phase2: this.phase2,
    };
    const bulk = message.type === "accept" && message.entries.length > 0;
    this.out.messages.push({ to, pieces: encodeMessage(envelope, message), requiredWrite: afterWrite, bulk });
  }

  sendTakeOver(to: MemberId): void {
    this.send(to, { type: "timeoutNow" });
  }

  describe(): string {
    const runs = this.ballots.runs.map(({ startSlot, round }) => `${startSlot}:${round}`);
    return `promised to ${formatId(this.proposer)}, ballot runs (start slot:round): ${runs.join(" ") || "none"}`;
  }
}
