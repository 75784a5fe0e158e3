/**
 * The state of one Zab member. A preCandidate is looking for a leader, and a candidate is preparing its own epoch.
 * `lead` exists exactly while the role is candidate or leader.
 */

import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { type BaseLeadership, EngineState } from "../common/state.ts";
import type { EngineOptions, EngineStart } from "../engine.ts";
import { decodeHardState, encodeHardState, noHardState } from "./hard-state.ts";
import type { History } from "./history.ts";
import { encodeMessage, type Message, type Vote } from "./messages.ts";
import type { Progress } from "./progress.ts";
import type { Stream } from "./session.ts";

/** What a Zab engine can be told beside the options that all engines share. */
export interface ZabLimits {
  /** The most entries a leader proposes in one epoch, at least 2; then it begins the next one. */
  readonly entriesPerEpoch: number;
}

/** The width of the counter in a zxid. */
export const defaultLimits: ZabLimits = { entriesPerEpoch: 2 ** 32 - 1 };

/**
 * discovery: members are asked to accept the epoch. synchronisation: a quorum did; they get this member's history.
 * broadcast: a quorum has adopted it, this member leads.
 */
export type Phase = "discovery" | "synchronisation" | "broadcast";

/** What exists only while leading, or preparing to. */
export interface Leadership extends BaseLeadership<Progress> {
  phase: Phase;
  /** The leader before wished it: members need not be free of it to help. */
  readonly transferred: boolean;
  /** The write that makes the accepted epoch, then the current epoch, durable here: this member's own acknowledgement. */
  ownWrite: number;
  /** discovery: who accepted the epoch from this member, and who refused to. */
  readonly acceptances: Map<MemberId, boolean>;
  /** From synchronisation on: the last index of the history that the epoch begins with. Entries behind it are its own. */
  historyIndex: number;
  /** The newest session with anybody. */
  sessions: number;
}

/** What a voter said in the running round. */
export interface Ballot {
  readonly vote: Vote;
  /** The epoch it has accepted: the next one must be higher. */
  readonly acceptedEpoch: number;
}

export class ZabState extends EngineState<Leadership> {
  readonly limits: ZabLimits;

  acceptedFrom: MemberId;
  /** The epoch whose leader's history the log holds. */
  currentEpoch: number;

  /** Whom it acknowledged `epoch` to in this life: the epoch's leader, established or prospective; 0n: nobody. */
  joinedLeader: MemberId = 0n;
  /** When the host was last heard; -Infinity: it has given up. */
  lastLeaderContact: number = Number.NEGATIVE_INFINITY;
  leaderLinkLost = false;
  /** What the host sends; null: its first message has not come yet. */
  stream: Stream | null = null;

  /** When silence is no longer borne, drawn anew each time that something begins. */
  timeoutMs = 0;
  deadline = 0;
  /** A search ahead of the timeout: the link to the leader broke, or the group starts. */
  earlyElectionAt: number | null = null;

  /** The logical clock of elections, this member's vote in the round (0n: for nobody), and the others'. */
  round = 0;
  vote: Vote = { leader: 0n, history: { epoch: 0, last: { epoch: 0, index: 0 } }, priority: 0 };
  readonly ballots: Map<MemberId, Ballot> = new Map();
  nextNotification = 0;
  /** Epochs that it prepared in vain since there was a leader, and until when it does not vote for itself therefore. */
  failures = 0;
  backoffUntil: number = Number.NEGATIVE_INFINITY;
  /** It heard too few voters in the last round: until it hears a quorum it does not vote for itself. */
  isCutOff = false;
  /** Not before this time is another leader asked to be let in. */
  nextJoinRequestAt: number = Number.NEGATIVE_INFINITY;
  /** Peers whose link broke and that were not heard since: no leaders. */
  readonly disconnected: Set<MemberId> = new Set();

  /** The acknowledgement to send at the end of the turn; none of an earlier epoch outlives it. */
  ack: { readonly to: MemberId; readonly session: number; index: number } | null = null;

  constructor(options: EngineOptions, limits: ZabLimits, start: EngineStart, now: number) {
    const saved = start.state === null ? noHardState : decodeHardState(start.state);
    super(options, start, now, { ...saved, epoch: saved.acceptedEpoch });
    this.limits = limits;
    this.acceptedFrom = this.epoch === saved.acceptedEpoch ? saved.acceptedFrom : 0n;
    this.currentEpoch = saved.currentEpoch;
  }

  /** Whether a leader has committed an entry of its own epoch. */
  get settled(): boolean {
    const { leading } = this;
    return leading !== null && this.commit > leading.historyIndex;
  }

  get history(): History {
    const { lastEpoch, lastIndex } = this.log;
    return { epoch: this.currentEpoch, last: { epoch: lastEpoch, index: lastIndex } };
  }

  encodeState(): Uint8Array {
    const promiseMs = this.savePromise();
    const { epoch: acceptedEpoch, acceptedFrom, currentEpoch, commit, untrusted } = this;
    return encodeHardState({ acceptedEpoch, acceptedFrom, currentEpoch, commit, untrusted, promiseMs });
  }

  /** Queues a message. `after`: the write that must be durable first; 0: none. */
  send(to: MemberId, message: Message, after = 0): void {
    assert(to !== this.id, "a member sends no message to itself");
    const envelope = {
      epoch: this.epoch,
      incarnation: this.incarnation,
      priority: this.options.priority,
      untrusted: this.untrusted,
      stalled: this.diskStalled,
      leads: this.role === "leader",
    };
    const bulk = message.type === "propose" && message.entries.length > 0;
    this.out.messages.push({ to, pieces: encodeMessage(envelope, message), after, bulk });
  }

  sendTakeOver(to: MemberId): void {
    this.send(to, { type: "handOver" });
  }

  describe(): string {
    return (
      `accepted from ${formatId(this.acceptedFrom)}, current epoch ${this.currentEpoch}, ` +
      `joined leader ${formatId(this.joinedLeader)}, phase ${this.lead?.phase ?? "none"}`
    );
  }
}
