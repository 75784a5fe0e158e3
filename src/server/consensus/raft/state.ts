/** The state of one Raft member. `lead` exists exactly while the role is leader. */

import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { formatId } from "../common/format-id.ts";
import { type BaseLeadership, EngineState } from "../common/state.ts";
import type { EngineOptions, EngineStart } from "../engine.ts";
import { decodeHardState, encodeHardState, noHardState } from "./hard-state.ts";
import { encodeMessage, type Message } from "./messages.ts";
import type { Progress } from "./progress.ts";

/** What exists only while leading. */
export interface Leadership extends BaseLeadership<Progress> {
  /** Index of the no-op this leadership began with: settled once it is committed. */
  readonly noopIndex: number;
}

export class RaftState extends EngineState<Leadership> {
  vote: MemberId;

  /** This epoch's random timeout, and when it runs out. */
  electionTimeoutMs = 0;
  electionDeadline = 0;
  /** An election ahead of the timeout, because the link to the leader broke. */
  earlyElectionAt: number | null = null;
  earlyAttempts = 0;
  /** When the leader was last heard. */
  leaderContact: number = Number.NEGATIVE_INFINITY;
  leaderLinkLost = false;
  /** Answers in the running (pre-)election; its own vote only once that is durable. */
  readonly votes: Map<MemberId, boolean> = new Map();
  /** The write that holds this candidate's own vote. */
  voteWrite = 0;

  /** The acknowledgement to send at the end of the turn. */
  ack: { readonly to: MemberId; readonly epoch: number; session: number; index: number } | null = null;

  constructor(options: EngineOptions, start: EngineStart, now: number) {
    const saved = start.state === null ? noHardState : decodeHardState(start.state);
    super(options, start, now, saved);
    this.vote = this.epoch === saved.epoch ? saved.vote : 0n;
  }

  /** It leads, and an entry of its own epoch is committed. */
  get settled(): boolean {
    return this.lead !== null && this.commit >= this.lead.noopIndex;
  }

  encodeState(): Uint8Array {
    const promiseMs = this.savePromise();
    const { epoch, vote, commit, untrusted } = this;
    return encodeHardState({ epoch, vote, commit, untrusted, promiseMs });
  }

  /** Queues a message. `after`: the write that must be durable first; 0: none. */
  send(to: MemberId, message: Message, after = 0): void {
    assert(to !== this.id, "a member must not send a message to itself");
    const envelope = {
      epoch: this.epoch,
      incarnation: this.incarnation,
      priority: this.options.priority,
      untrusted: this.untrusted,
      stalled: this.diskStalled,
    };
    const bulk = message.type === "append" && message.entries.length > 0;
    this.out.messages.push({ to, pieces: encodeMessage(envelope, message), after, bulk });
  }

  sendTakeOver(to: MemberId): void {
    this.send(to, { type: "timeoutNow" });
  }

  describe(): string {
    return `vote ${formatId(this.vote)}`;
  }
}
