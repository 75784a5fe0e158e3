/** The state of one Raft member. `leadership` exists exactly while the role is leader. */

import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { type BaseLeadership, EngineState } from "../common/state.ts";
import type { EngineOptions, EngineStart } from "../engine.ts";
import { decodeHardState, emptyHardState, encodeHardState } from "./hard-state.ts";
import { encodeMessage, type Message } from "./messages.ts";
import type { Progress } from "./progress.ts";

/** State that exists only while this member is the leader. */
export interface Leadership extends BaseLeadership<Progress> {
  /** Index of the no-op that started this leadership. `committedInEpoch` is true once it is committed. */
  readonly noopIndex: number;
}

export class RaftState extends EngineState<Leadership> {
  /** The candidate that this member voted for in `epoch`, or 0n if it has not voted. */
  vote: MemberId;

  /** The current randomized election timeout. It expires at `electionDeadline`. */
  electionTimeoutMs = 0;
  electionDeadline = 0;
  /**
   * The time of an election scheduled before the timeout, for example because the link to the leader broke. Null if
   * there is none.
   */
  earlyElectionAt: number | null = null;
  /** The number of early elections started since this member last heard from a leader or was the leader. */
  earlyElectionAttempts = 0;
  /** The time of the last message from the leader. */
  lastLeaderContactAt: number = Number.NEGATIVE_INFINITY;
  /** Set when the link to the leader is lost. Cleared by its return, a message from the leader, or a new leader. */
  leaderLinkLost = false;
  /**
   * Responses in the current pre-vote or election. In an election, the candidate's own vote is added only once it is
   * durable.
   */
  readonly votes: Map<MemberId, boolean> = new Map();
  /** The number of the write that persists this candidate's own vote. */
  voteWriteNumber = 0;

  /** The acknowledgement to send at the end of the event-loop iteration. */
  ack: { readonly to: MemberId; readonly epoch: number; session: number; index: number } | null = null;

  constructor(options: EngineOptions, start: EngineStart, now: number) {
    const saved = start.state === null ? emptyHardState : decodeHardState(start.state);
    super(options, start, now, saved);
    this.vote = this.epoch === saved.epoch ? saved.vote : 0n;
  }

  /** True if this member is the leader and an entry of its own epoch is committed. */
  get committedInEpoch(): boolean {
    return this.leadership !== null && this.commit >= this.leadership.noopIndex;
  }

  encodeState(): Uint8Array {
    const leaseDurationMs = this.saveLeaseDuration();
    const { epoch, vote, commit, untrusted } = this;
    return encodeHardState({ epoch, vote, commit, untrusted, leaseDurationMs });
  }

  /** Queues a message. It is held until write number `requiredWrite` is durable; 0 means no wait. */
  send(to: MemberId, message: Message, requiredWrite = 0): void {
    assert(to !== this.id, "a member must not send a message to itself");
    const envelope = {
      epoch: this.epoch,
      incarnation: this.incarnation,
      priority: this.priority,
      untrusted: this.untrusted,
      stalled: this.diskStalled,
    };
    const bulk = message.type === "append" && message.entries.length > 0;
    this.out.messages.push({ to, pieces: encodeMessage(envelope, message), requiredWrite, bulk });
  }

  sendTakeOver(to: MemberId): void {
    this.send(to, { type: "timeoutNow" });
  }

  describe(): string {
    return `vote ${formatId(this.vote)}`;
  }
}
