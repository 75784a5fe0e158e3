/** Test harness for a single Zab engine. The test acts as its peers and inspects every message and write. */
import type { MemberId } from "../../../../environment.ts";
import {
  type Effects,
  type EngineOptions,
  type EngineStart,
  type Entry,
  EntryKind,
  type Input,
  type Position,
} from "../../engine.ts";
import { createMembership, encodeMembershipEntry, type Membership } from "../../membership.ts";
import { concatBytes, defaultEngine } from "../../testing/cluster.ts";
import { emptyHardState, encodeHardState, type HardState } from "../hard-state.ts";
import type { History } from "../history.ts";
import { decodeMessage, type Envelope, encodeMessage, type Message, type Propose } from "../messages.ts";
import { defaultLimits, type ZabLimits } from "../state.ts";
import { Zab } from "../zab.ts";

/** The default incarnation of every peer. Any value but 0 would do. */
const peerIncarnation = 7;

export interface SentMessage {
  readonly to: MemberId;
  readonly requiredWrite: number;
  readonly envelope: Envelope;
  readonly message: Message;
}

export interface HarnessEffects extends Effects {
  readonly sent: readonly SentMessage[];
}

export interface HarnessSetup {
  readonly voters?: readonly MemberId[];
  readonly learners?: readonly MemberId[];
  readonly options?: Partial<EngineOptions>;
  readonly limits?: ZabLimits;
  readonly state?: Partial<HardState>;
  /** The epochs of the entries that follow the initial membership entry. */
  readonly epochs?: readonly number[];
  readonly start?: Partial<EngineStart>;
}

/** Creates a command entry. */
export function command(epoch: number, index: number, text = `${epoch}/${index}`): Entry {
  return { epoch, index, kind: EntryKind.command, data: new TextEncoder().encode(text) };
}

export function membershipEntry(epoch: number, index: number, membership: Membership): Entry {
  const data = encodeMembershipEntry({ membership, context: new Uint8Array(0) });
  return { epoch, index, kind: EntryKind.membership, data };
}

/** Creates a log with one entry for each of the given epochs. The first is the membership entry. */
export function logOf(epochs: readonly number[], voters: readonly MemberId[] = [1n, 2n, 3n]): Entry[] {
  return epochs.map((epoch, i) =>
    i === 0 ? membershipEntry(epoch, 1, createMembership(voters)) : command(epoch, i + 1),
  );
}

/** Runs one Zab engine. By default it is member 1, and its initial membership is in log entry 1. */
export class ZabHarness {
  readonly engine: Zab;
  now = 1000;
  #lastWriteNumber = 0;
  #disk: Entry[];
  /** The most recently written hard state, which may not be durable yet. */
  state: Uint8Array;
  /** The last session number sent to each peer, which that peer would echo. */
  readonly sessions: Map<MemberId, number> = new Map();
  /** The engine's incarnation, taken from the messages that it sends. */
  incarnation = 0;

  constructor(setup: HarnessSetup = {}) {
    const { voters = [1n, 2n, 3n], learners = [], epochs = [] } = setup;
    const entries = voters.length === 0 ? [] : [membershipEntry(1, 1, createMembership(voters, learners))];
    for (const epoch of epochs) entries.push(command(epoch, entries.length + 1));
    const lastEpoch = entries.at(-1)?.epoch ?? 0;
    const defaults = { acceptedEpoch: lastEpoch, currentEpoch: lastEpoch, commit: Math.min(1, entries.length) };
    this.state = encodeHardState({ ...emptyHardState, ...defaults, ...setup.state });
    const options = { ...defaultEngine, id: 1n, seed: 1, ...setup.options };
    const start = { state: this.state, snapshot: null, entries, untrusted: false, ...setup.start };
    this.#disk = [...start.entries];
    this.engine = new Zab(options, start, this.now, setup.limits ?? defaultLimits);
  }

  /** The log after all writes so far, durable or not. */
  get disk(): readonly Entry[] {
    return this.#disk;
  }

  /** Passes an input to the engine and returns the effects. */
  step(input: Input): HarnessEffects {
    this.engine.step(input, this.now);
    return this.take();
  }

  /** Returns the engine's pending effects with the messages decoded, and applies the write to `disk` and `state`. */
  take(): HarnessEffects {
    const effects = this.engine.effects();
    const { write } = effects;
    if (write !== null) {
      this.#lastWriteNumber = write.number;
      if (write.truncateFrom !== null) this.#disk = this.#disk.filter(({ index }) => index < (write.truncateFrom ?? 0));
      this.#disk.push(...write.entries);
      this.state = write.state ?? this.state;
    }
    const sent = effects.messages.map(({ to, requiredWrite, pieces }) => ({
      to,
      requiredWrite,
      ...decodeMessage(concatBytes(pieces)),
    }));
    for (const { to, message, envelope } of sent) {
      this.incarnation = envelope.incarnation;
      if ("session" in message) this.sessions.set(to, message.session);
    }
    return { ...effects, sent };
  }

  /** Delivers a message from a peer. By default the peer is trusted and is in the member's accepted epoch. */
  receive(from: MemberId, message: Message, envelope: Partial<Envelope> = {}): HarnessEffects {
    const { epoch } = this.engine.status;
    const fullEnvelope = {
      epoch,
      incarnation: peerIncarnation,
      priority: 0,
      untrusted: false,
      stalled: false,
      isEstablishedLeader: false,
      ...envelope,
    };
    return this.step({ type: "message", from, bytes: concatBytes(encodeMessage(fullEnvelope, message)) });
  }

  /** Reports all writes so far as durable. */
  sync(): HarnessEffects {
    return this.step({ type: "durable", write: this.#lastWriteNumber });
  }

  tick(ms: number): HarnessEffects {
    this.now += ms;
    return this.step({ type: "tick" });
  }

  /** Ticks until the member starts an election. */
  startElection(): HarnessEffects {
    for (let i = 0; i < 200; i++) {
      const effects = this.tick(25);
      if (this.engine.status.role !== "follower") return effects;
    }
    throw new Error("the member did not start an election");
  }

  /** Delivers a vote for `leader` from a peer that is looking for a leader. */
  vote(
    from: MemberId,
    leader: MemberId,
    history: History,
    round = 1,
    envelope: Partial<Envelope> = {},
  ): HarnessEffects {
    const message = { type: "notification", round, vote: { leader, history, priority: 0 }, hasLeader: false } as const;
    return this.receive(from, message, { epoch: history.epoch, ...envelope });
  }

  /** The member's history, as reported in its votes. */
  get history(): History {
    const { lastIndex, epoch } = this.engine.status;
    return { epoch: this.#adoptedEpoch ?? epoch, last: { index: lastIndex, epoch: this.epochAt(lastIndex) } };
  }

  /** The current epoch from before `prepareEpoch`, which `history` reports instead of the epoch being prepared. */
  #adoptedEpoch: number | null = null;

  epochAt(index: number): number {
    return this.engine.entryAt(index)?.epoch ?? 0;
  }

  /**
   * Wins an election with the votes of `supporters`, so that the member prepares the next epoch, and syncs its own
   * acceptance.
   */
  prepareEpoch(supporters: readonly MemberId[] = [2n]): HarnessEffects {
    const { history } = this;
    if (this.engine.status.role === "follower") this.startElection();
    let effects: HarnessEffects | null = null;
    for (const id of supporters) if (this.engine.status.role === "preCandidate") effects = this.vote(id, 1n, history);
    if (this.engine.status.role !== "candidate")
      throw new Error(`expected role candidate after all votes, got ${this.engine.status.role}`);
    this.#adoptedEpoch = history.epoch;
    const synced = this.sync();
    return effects === null ? synced : { ...synced, sent: [...effects.sent, ...synced.sent] };
  }

  /** Delivers a peer's ACKEPOCH. Pass `countsTowardQuorum: false` for a late joiner. */
  receiveAckEpoch(
    from: MemberId,
    history: History,
    overrides: { countsTowardQuorum?: boolean; incarnation?: number } = {},
  ): HarnessEffects {
    const { countsTowardQuorum = true, incarnation = peerIncarnation } = overrides;
    return this.receive(
      from,
      { type: "ackEpoch", session: this.session(from), history, countsTowardQuorum },
      { incarnation },
    );
  }

  /**
   * Wins an election as `prepareEpoch` does, and makes `supporters` accept and adopt the new epoch. Returns the
   * effects of the step in which the member becomes leader.
   */
  becomeLeader(supporters: readonly MemberId[] = [2n]): HarnessEffects {
    const initialHistory = this.history;
    this.prepareEpoch(supporters);
    for (const id of supporters) this.receiveAckEpoch(id, initialHistory);
    this.#adoptedEpoch = null;
    this.sync();
    let effects = this.take();
    for (const id of supporters)
      if (this.engine.status.role !== "leader") effects = this.ack(id, initialHistory.last.index);
    if (this.engine.status.role !== "leader")
      throw new Error(`expected role leader after all acknowledgements, got ${this.engine.status.role}`);
    return effects;
  }

  /** Makes the member the leader and commits the first entry of its epoch. */
  electAndCommit(supporters: readonly MemberId[] = [2n]): HarnessEffects {
    this.becomeLeader(supporters);
    const { lastIndex } = this.engine.status;
    let effects = this.sync();
    for (const id of supporters) effects = this.ack(id, lastIndex);
    return effects;
  }

  /** Returns the last session number sent to `peer`, or 1 if none was sent. */
  session(peer: MemberId): number {
    return this.sessions.get(peer) ?? 1;
  }

  /** Delivers a peer's acknowledgement of all entries up to `index`. */
  ack(from: MemberId, index: number, overrides: { adopted?: boolean; incarnation?: number } = {}): HarnessEffects {
    const { adopted = true, incarnation = peerIncarnation } = overrides;
    const position = { index, epoch: 0 };
    return this.receive(
      from,
      { type: "ack", session: this.session(from), ok: true, adopted, position },
      { incarnation },
    );
  }

  /** Delivers a peer's report of a gap in its session. */
  reportGap(from: MemberId, position: Position): HarnessEffects {
    return this.receive(from, { type: "ack", session: this.session(from), ok: false, adopted: false, position });
  }

  propose(text = "x"): HarnessEffects {
    const { epoch } = this.engine.status;
    return this.step({ type: "propose", id: 1, epoch, data: new TextEncoder().encode(text) });
  }

  // Helpers for testing the member as a follower.

  /** Delivers LEADERINFO from a prospective leader, or from an established one if `isEstablishedLeader` is set. */
  receiveLeaderInfo(
    from: MemberId,
    epoch: number,
    overrides: { isEstablishedLeader?: boolean; session?: number; transfer?: boolean } = {},
  ): HarnessEffects {
    const { isEstablishedLeader = false, session = 1, transfer = false } = overrides;
    return this.receive(from, { type: "leaderInfo", session, transfer }, { epoch, isEstablishedLeader });
  }

  /** Delivers a propose message from a leader. */
  receivePropose(
    from: MemberId,
    epoch: number,
    overrides: Partial<Propose> & { readonly isEstablishedLeader?: boolean },
  ): HarnessEffects {
    const { isEstablishedLeader = false, ...message } = overrides;
    const { toIncarnation = this.incarnation } = overrides;
    const base = { session: 1, counter: 0, prevIndex: 0, prevEpoch: 0, commit: 0, newLeader: false, entries: [] };
    return this.receive(from, { ...base, ...message, type: "propose", toIncarnation }, { epoch, isEstablishedLeader });
  }
}

/** Returns the sent messages of the given type, with their type narrowed. */
export function ofType<T extends Message["type"]>(
  sent: readonly SentMessage[],
  type: T,
): (SentMessage & { readonly message: Extract<Message, { type: T }> })[] {
  return sent.filter(
    (item): item is SentMessage & { readonly message: Extract<Message, { type: T }> } => item.message.type === type,
  );
}
