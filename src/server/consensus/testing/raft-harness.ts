/** Test harness for a single Raft engine. The test acts as its peers and inspects every message and write. */
import type { MemberId } from "../../../environment.ts";
import { type Effects, type EngineOptions, type EngineStart, type Entry, EntryKind, type Input } from "../engine.ts";
import { createMembership, encodeMembershipEntry, type Membership } from "../membership.ts";
import { emptyHardState, encodeHardState, type HardState } from "../raft/hard-state.ts";
import { decodeMessage, type Envelope, encodeMessage, type Message } from "../raft/messages.ts";
import { Raft } from "../raft/raft.ts";
import { concatBytes, defaultEngine } from "./cluster.ts";

export interface SentMessage {
  readonly to: MemberId;
  readonly requiredWrite: number;
  readonly envelope: Envelope;
  readonly message: Message;
}

export interface HarnessEffects extends Effects {
  /** `messages`, decoded. */
  readonly sent: readonly SentMessage[];
}

export interface HarnessSetup {
  readonly voters?: readonly MemberId[];
  readonly learners?: readonly MemberId[];
  readonly options?: Partial<EngineOptions>;
  readonly state?: Partial<HardState>;
  /** The epochs of the entries from index 2 onwards. */
  readonly epochs?: readonly number[];
  readonly start?: Partial<EngineStart>;
}

/** Creates a command entry. */
export function command(epoch: number, index: number, text = `${epoch}/${index}`): Entry {
  return { epoch, index, kind: EntryKind.command, data: new TextEncoder().encode(text) };
}

export function membershipEntry(epoch: number, index: number, membership: Membership): Entry {
  return {
    epoch,
    index,
    kind: EntryKind.membership,
    data: encodeMembershipEntry({ membership, context: new Uint8Array(0) }),
  };
}

/**
 * Runs one member, by default member 1. Entry 1 holds the membership, unless the member joins with an empty log
 * (`voters: []`).
 */
export class RaftHarness {
  readonly engine: Raft;
  now = 1000;
  #lastWriteNumber = 0;

  constructor(setup: HarnessSetup = {}) {
    const { voters = [1n, 2n, 3n], learners = [], epochs = [] } = setup;
    const entries: Entry[] = [];
    if (voters.length > 0) entries.push(membershipEntry(1, 1, createMembership(voters, learners)));
    for (const epoch of epochs) entries.push(command(epoch, entries.length + 1));
    const lastEpoch = entries.at(-1)?.epoch ?? 0;
    const state = encodeHardState({
      ...emptyHardState,
      epoch: lastEpoch,
      commit: Math.min(1, entries.length),
      ...setup.state,
    });
    const options = { ...defaultEngine, id: 1n, seed: 1, ...setup.options };
    const start = { state, snapshot: null, entries, untrusted: false, ...setup.start };
    this.engine = new Raft(options, start, this.now);
  }

  /** Steps the engine with `input` and returns its effects. */
  step(input: Input): HarnessEffects {
    this.engine.step(input, this.now);
    return this.takeEffects();
  }

  takeEffects(): HarnessEffects {
    const effects = this.engine.effects();
    if (effects.write !== null) this.#lastWriteNumber = effects.write.number;
    const sent = effects.messages.map(({ to, requiredWrite, pieces }) => ({
      to,
      requiredWrite,
      ...decodeMessage(concatBytes(pieces)),
    }));
    return { ...effects, sent };
  }

  /** Delivers a message. By default it carries the receiver's current epoch and a fixed, arbitrary incarnation. */
  receive(from: MemberId, message: Message, envelope: Partial<Envelope> = {}): HarnessEffects {
    const defaults = { epoch: this.engine.status.epoch, incarnation: 7, priority: 0, untrusted: false, stalled: false };
    const pieces = encodeMessage({ ...defaults, ...envelope }, message);
    return this.step({ type: "message", from, bytes: concatBytes(pieces) });
  }

  /** Reports all writes so far as durable. */
  sync(): HarnessEffects {
    return this.step({ type: "durable", write: this.#lastWriteNumber });
  }

  tick(ms: number): HarnessEffects {
    this.now += ms;
    return this.step({ type: "tick" });
  }

  /** Advances time in small ticks until the member starts a pre-vote or an election. */
  timeOut(): HarnessEffects {
    for (let i = 0; i < 200; i++) {
      const effects = this.tick(25);
      if (this.engine.status.role !== "follower") return effects;
    }
    throw new Error("the member did not start an election");
  }

  /**
   * Times out and wins the pre-vote with the votes of `supporters`. Returns the effects that contain the vote requests.
   */
  campaign(supporters: readonly MemberId[] = [2n, 3n]): HarnessEffects {
    let effects = this.timeOut();
    for (const from of supporters) {
      if (this.engine.status.role !== "preCandidate") break;
      const proposedEpoch = this.engine.status.epoch + 1;
      effects = this.receive(from, { type: "preVoteResponse", proposedEpoch, granted: true });
    }
    return effects;
  }

  /** Becomes leader with the votes of `supporters`. Returns the effects of the winning step. */
  becomeLeader(supporters: readonly MemberId[] = [2n, 3n]): HarnessEffects {
    this.campaign(supporters);
    this.sync();
    for (const from of supporters) {
      const effects = this.receive(from, { type: "voteResponse", granted: true });
      if (this.engine.status.role === "leader") return effects;
    }
    if (this.engine.status.role === "leader") return this.takeEffects();
    throw new Error(`expected the member to be leader after all votes, but its role is ${this.engine.status.role}`);
  }

  /** Delivers a peer's acknowledgement of all entries up to `index`. */
  ack(from: MemberId, index: number, envelope: Partial<Envelope> = {}): HarnessEffects {
    const fields = { session: this.session(from), hintIndex: 0, hintEpoch: 0, lastIndex: index };
    return this.receive(from, { type: "appendResponse", ok: true, index, ...fields }, envelope);
  }

  /** Becomes leader and commits an entry of the new epoch. */
  electAndCommit(supporters: readonly MemberId[] = [2n, 3n]): HarnessEffects {
    this.becomeLeader(supporters);
    const { lastIndex } = this.engine.status;
    this.sync();
    let effects = this.takeEffects();
    for (const from of supporters) effects = this.ack(from, lastIndex);
    return effects;
  }

  /** The session number that `ack` uses for each peer (default 1). Tests that restart a peer must update it. */
  readonly sessions: Map<MemberId, number> = new Map();
  session(peer: MemberId): number {
    return this.sessions.get(peer) ?? 1;
  }

  propose(text = "x"): HarnessEffects {
    const { epoch } = this.engine.status;
    return this.step({ type: "propose", id: 1, epoch, data: new TextEncoder().encode(text) });
  }

  /** Delivers an append from `from`, the leader of `epoch`. */
  append(
    from: MemberId,
    epoch: number,
    prev: { index: number; epoch: number },
    entries: readonly Entry[],
    commit = 0,
  ): HarnessEffects {
    return this.receive(
      from,
      { type: "append", session: 1, prevIndex: prev.index, prevEpoch: prev.epoch, commit, entries },
      { epoch },
    );
  }
}

/** Filters sent messages by type, and narrows their TypeScript type. */
export function ofType<T extends Message["type"]>(
  sent: readonly SentMessage[],
  type: T,
): (SentMessage & { readonly message: Extract<Message, { type: T }> })[] {
  return sent.filter(
    (each): each is SentMessage & { readonly message: Extract<Message, { type: T }> } => each.message.type === type,
  );
}
