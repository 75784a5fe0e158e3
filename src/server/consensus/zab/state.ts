/**
 * The state of one Zab member. A preCandidate is looking for a leader, and a candidate is preparing its own epoch.
 * `leadership` exists exactly while the role is candidate or leader.
 */

import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { type BaseLeadership, EngineState } from "../common/state.ts";
import type { EngineOptions, EngineStart } from "../engine.ts";
import { decodeHardState, emptyHardState, encodeHardState } from "./hard-state.ts";
import type { History } from "./history.ts";
import { encodeMessage, type Message, type Vote } from "./messages.ts";
import type { Progress } from "./progress.ts";
import type { Stream } from "./session.ts";

/** Zab-specific settings, in addition to the options that all engines share. */
export interface ZabLimits {
  /** The maximum number of entries that a leader proposes before it starts a new epoch. At least 2. */
  readonly entriesPerEpoch: number;
}

/** The default matches the 32-bit counter of a zxid. */
export const defaultLimits: ZabLimits = { entriesPerEpoch: 2 ** 32 - 1 };

/**
 * The phase of a leader or prospective leader. In discovery, members are asked to accept the epoch. In synchronisation,
 * a quorum has accepted it and receives this member's history. In broadcast, a quorum has adopted that history and this
 * member is the leader.
 */
export type Phase = "discovery" | "synchronisation" | "broadcast";

/** State that exists only on a leader or prospective leader. */
export interface Leadership extends BaseLeadership<Progress> {
  phase: Phase;
  /**
   * True if the previous leader requested a transfer, so members may accept the epoch although they still have a
   * leader.
   */
  readonly isTransfer: boolean;
  /**
   * The number of the write that persists the accepted epoch (in discovery) or the current epoch (afterwards). It
   * serves as this member's own acknowledgement.
   */
  epochWriteNumber: number;
  /** The responses during discovery: true if the member accepted the epoch from this member, false if it refused. */
  readonly acceptances: Map<MemberId, boolean>;
  /**
   * The last index of the epoch's initial history, fixed when synchronisation starts. Later entries belong to this
   * epoch.
   */
  historyIndex: number;
  /** The last session number allocated to any peer. */
  lastSession: number;
}

/** A voter's vote in the current election round. */
export interface ReceivedVote {
  readonly vote: Vote;
  /** The voter's accepted epoch. The new epoch must be higher. */
  readonly acceptedEpoch: number;
}

export class ZabState extends EngineState<Leadership> {
  readonly limits: ZabLimits;

  /** The prospective leader from which `epoch` was accepted, or 0n if none is recorded. */
  acceptedFrom: MemberId;
  /** The last epoch whose leader's history this member adopted. */
  currentEpoch: number;

  /** The established or prospective leader to which this incarnation acknowledged `epoch`, or 0n if there is none. */
  joinedLeader: MemberId = 0n;
  /** The time of the last message from `joinedLeader`. -Infinity initially and after stepping down. */
  lastLeaderContact: number = Number.NEGATIVE_INFINITY;
  /** True if the link to `joinedLeader` was lost, and has neither come up nor delivered a message since. */
  leaderLinkLost = false;
  /** The stream of proposals from `joinedLeader`. Null until its first message arrives. */
  stream: Stream | null = null;

  /** The randomized election timeout and its deadline. `resetElectionTimeout` in role.ts picks a new timeout. */
  randomizedTimeoutMs = 0;
  electionDeadline = 0;
  /**
   * When to start an election ahead of the timeout, after the leader's link broke or at cluster startup. Null if none
   * is scheduled.
   */
  earlyElectionAt: number | null = null;

  /** The election round (a logical clock), this member's vote in it (leader 0n if empty), and the votes received. */
  round = 0;
  vote: Vote = { leader: 0n, history: { epoch: 0, last: { epoch: 0, index: 0 } }, priority: 0 };
  readonly receivedVotes: Map<MemberId, ReceivedVote> = new Map();
  /** When this member next resends its vote, if it is still looking for a leader. */
  nextNotificationAt = 0;
  /**
   * The number of failed attempts to lead since a leader was last known. This member does not vote for itself before
   * `backoffUntil`.
   */
  failedAttempts = 0;
  backoffUntil: number = Number.NEGATIVE_INFINITY;
  /**
   * True if this member received votes from less than a quorum in the last election round. It does not vote for
   * itself until it receives votes from a quorum or learns of a leader.
   */
  isCutOff = false;
  /** The earliest time for the next FOLLOWERINFO to a leader that a peer has reported. */
  nextJoinRequestAt: number = Number.NEGATIVE_INFINITY;
  /** Peers whose link broke and that have sent nothing since. This member does not vote for them. */
  readonly disconnected: Set<MemberId> = new Set();

  /** The acknowledgement to send at the end of this event-loop iteration. Cleared when the epoch changes. */
  ack: { readonly to: MemberId; readonly session: number; index: number } | null = null;

  constructor(options: EngineOptions, limits: ZabLimits, start: EngineStart, now: number) {
    const saved = start.state === null ? emptyHardState : decodeHardState(start.state);
    super(options, start, now, { ...saved, epoch: saved.acceptedEpoch });
    this.limits = limits;
    this.acceptedFrom = this.epoch === saved.acceptedEpoch ? saved.acceptedFrom : 0n;
    this.currentEpoch = saved.currentEpoch;
  }

  /** True if this member is the leader and has committed an entry of its own epoch. */
  get committedInEpoch(): boolean {
    const { activeLeadership } = this;
    return activeLeadership !== null && this.commit > activeLeadership.historyIndex;
  }

  get history(): History {
    const { lastEpoch, lastIndex } = this.log;
    return { epoch: this.currentEpoch, last: { epoch: lastEpoch, index: lastIndex } };
  }

  encodeState(): Uint8Array {
    const leaseDurationMs = this.saveLeaseDuration();
    const { epoch: acceptedEpoch, acceptedFrom, currentEpoch, commit, untrusted } = this;
    return encodeHardState({ acceptedEpoch, acceptedFrom, currentEpoch, commit, untrusted, leaseDurationMs });
  }

  /**
   * Queues a message. `requiredWrite` is the number of the write that must be durable before it is sent, or 0 to send
   * it immediately.
   */
  send(to: MemberId, message: Message, requiredWrite = 0): void {
    assert(to !== this.id, "cannot send a message to the local member");
    const envelope = {
      epoch: this.epoch,
      incarnation: this.incarnation,
      priority: this.priority,
      untrusted: this.untrusted,
      stalled: this.diskStalled,
      isEstablishedLeader: this.role === "leader",
    };
    const bulk = message.type === "propose" && message.entries.length > 0;
    this.out.messages.push({ to, pieces: encodeMessage(envelope, message), requiredWrite, bulk });
  }

  sendTakeOver(to: MemberId): void {
    this.send(to, { type: "timeoutNow" });
  }

  describe(): string {
    return (
      `accepted from ${formatId(this.acceptedFrom)}, current epoch ${this.currentEpoch}, ` +
      `joined leader ${formatId(this.joinedLeader)}, phase ${this.leadership?.phase ?? "none"}`
    );
  }
}
