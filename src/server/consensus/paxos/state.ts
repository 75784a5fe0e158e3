/**
 * The state of one Multi-Paxos member, which is both acceptor and learner. `candidacy` exists exactly while it runs
 * phase 1, and `lead` exactly while it leads. The log holds each slot's accepted value, or an entry of kind `hole`.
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
import { decodeHardState, encodeHardState, noHardState } from "./hard-state.ts";
import type { Message } from "./messages.ts";
import type { Progress } from "./progress.ts";
import { hasPhase1, hasPhase2, phase2Reached } from "./quorums.ts";

/** What exists only while leading. */
export interface Leadership extends BaseLeadership<Progress> {
  /** Slot of the no-op this leadership began with: settled once it is decided. */
  readonly noopIndex: number;
  /** The write that holds this member's own acceptance of what it took over: before, it does not count itself. */
  acceptWrite: number;
  /** Values for the slots behind a change of membership, to be proposed when that is decided. */
  waiting: Entry[];
}

export class PaxosState extends EngineState<Leadership> {
  /** See quorums.ts; 0: a majority. */
  readonly phase2: number;
  /** In which round each open slot was accepted. */
  readonly ballots: Ballots;

  /** To whom this round was promised before it had a leader; 0n: to nobody. */
  proposer: MemberId;
  /** What the leader of this round said is decided: true here as far as its values are here. */
  leaderDecided = 0;
  candidacy: Candidacy | null = null;

  /** This epoch's random timeout, and when it runs out. */
  electionTimeoutMs = 0;
  electionDeadline = 0;
  /** An election ahead of the timeout, because the link to the leader broke. */
  earlyElectionAt: number | null = null;
  earlyAttempts = 0;
  /** When the leader was last heard. */
  leaderContact: number = Number.NEGATIVE_INFINITY;
  leaderLinkLost = false;
  /** How often others were kept from standing because they lag, since a leader was known. */
  lagRejections = 0;
  /** Answers to the running survey. */
  readonly preVotes: Map<MemberId, boolean> = new Map();
  /** Numbers the promises given in this life and round. */
  replies = 0;

  /** The acknowledgement to send at the end of the turn. */
  ack: { readonly to: MemberId; readonly round: number; readonly session: number } | null = null;

  constructor(options: EngineOptions, start: EngineStart, now: number) {
    const saved = start.state === null ? noHardState : decodeHardState(start.state);
    super(options, start, now, { ...saved, epoch: saved.round, commit: saved.decided });
    this.phase2 = this.#checkPhase2(saved.phase2);
    // A snapshot may have raised the round: a member that knows a membership change is never in a round below the one
    // that proposed it (docs/internals/paxos.md).
    this.proposer = this.round === saved.round ? saved.proposer : 0n;
    this.ballots = new Ballots(saved.runs.filter((run) => run.from <= this.log.lastIndex));
    // With a tail that the storage lost, the state may speak of later writes than the log. What a value's epoch says
    // is true all the same: its first proposer had it accepted in that round.
    const ballotsUnreliable = start.untrusted || start.state === null;
    if (ballotsUnreliable) this.ballots.replace(this.decided + 1, this.#epochsFrom(this.decided + 1));
    if (ballotsUnreliable || this.ballots.runs.length < saved.runs.length) this.saveState();
    this.ballots.trim(this.decided);
  }

  /** How many acceptances choose a value must never change in a group: phase 1 relies on what was true all along. */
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

  #epochsFrom(from: number): number[] {
    const rounds: number[] = [];
    for (let index = from; index <= this.log.lastIndex; index++) {
      const entry = this.log.at(index) as Entry;
      rounds.push(entry.kind === EntryKind.hole ? 0 : entry.epoch);
    }
    return rounds;
  }

  /** The Paxos name of `epoch`: the promised ballot. Only its leader's proposals, or those of later rounds, are accepted. */
  get round(): number {
    return this.epoch;
  }

  /** The Paxos name of `commit`: all slots up to here are decided, and this member has their values. */
  get decided(): number {
    return this.commit;
  }

  override get phase2Quorum(): number | undefined {
    return this.options.flexibleQuorum?.phase2;
  }

  override hasCommitQuorum(agrees: (id: MemberId) => boolean): boolean {
    return hasPhase2(this.membership, this.phase2, agrees);
  }

  override hasElectionQuorum(agrees: (id: MemberId) => boolean): boolean {
    return hasPhase1(this.membership, this.phase2, agrees);
  }

  override commitQuorumReached(reached: (id: MemberId) => number): number {
    return phase2Reached(this.membership, this.phase2, reached);
  }

  /** Who takes part in deciding the next slot: by the newest change that is decided. */
  override get membership(): Membership {
    const { memberships, decided } = this;
    return memberships.activeIndex <= decided ? memberships.active : memberships.at(decided);
  }

  /** The slot that brought this membership; of a snapshot, the snapshot's. */
  get changedAt(): number {
    return this.memberships.indexAt(this.decided);
  }

  /**
   * What may be given out as committed. A removed member does not learn of its removal before a slot behind it is
   * decided: its owner will take it away, and until then it may be needed to bring the others forward.
   */
  override get emittable(): number {
    const { decided, membership } = this;
    const isRemoved = membership.voters.length > 0 && !isMember(membership, this.id);
    return isRemoved && decided === this.changedAt ? decided - 1 : decided;
  }

  /** It leads, and a value of its own round is decided. */
  get settled(): boolean {
    return this.lead !== null && this.decided >= this.lead.noopIndex;
  }

  encodeState(): Uint8Array {
    const promiseMs = this.savePromise();
    const { round, proposer, decided, untrusted, phase2 } = this;
    return encodeHardState({ round, proposer, decided, untrusted, promiseMs, phase2, runs: this.ballots.runs });
  }

  /** Queues a message. `after`: the write that must be durable first; 0: none. */
  send(to: MemberId, message: Message, after = 0): void {
    if (to === this.id) assert(false, "a member must not send a message to itself");
    const envelope = {
      round: this.round,
      incarnation: this.incarnation,
      priority: this.options.priority,
      untrusted: this.untrusted,
      stalled: this.diskStalled,
      phase2: this.phase2,
    };
    const bulk = message.type === "accept" && message.entries.length > 0;
    this.out.messages.push({ to, pieces: encodeMessage(envelope, message), after, bulk });
  }

  sendTakeOver(to: MemberId): void {
    this.send(to, { type: "timeoutNow" });
  }

  describe(): string {
    const runs = this.ballots.runs.map(({ from, round }) => `${from}:${round}`);
    return `promised to ${formatId(this.proposer)}, accepted in ${runs.join(" ") || "no round"}`;
  }
}
