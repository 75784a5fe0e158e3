/** Test harness for a single Paxos engine. The test acts as its peers and inspects every message and write. */
import type { MemberId } from "../../../../environment.ts";
import { type Effects, type EngineOptions, type EngineStart, type Entry, EntryKind, type Input } from "../../engine.ts";
import { createMembership, encodeMembershipEntry, type Membership } from "../../membership.ts";
import { concatBytes, defaultEngine } from "../../testing/cluster.ts";
import { decodeMessage, encodeMessage } from "../codec.ts";
import { emptyHardState, encodeHardState, type HardState } from "../hard-state.ts";
import type { Envelope, Message, ReportedSlot } from "../messages.ts";
import { Paxos } from "../paxos.ts";

export interface Sent {
  readonly to: MemberId;
  readonly requiredWrite: number;
  readonly envelope: Envelope;
  readonly message: Message;
}

export interface HarnessEffects extends Effects {
  readonly sent: readonly Sent[];
}

export interface HarnessSetup {
  readonly voters?: readonly MemberId[];
  readonly learners?: readonly MemberId[];
  readonly options?: Partial<EngineOptions>;
  readonly state?: Partial<HardState>;
  /** The contents of slot 2 onwards, as `[epoch, accepted round]`. Null is a hole. */
  readonly slots?: readonly (readonly [number, number] | null)[];
  readonly start?: Partial<EngineStart>;
}

export function command(epoch: number, index: number, text = `${epoch}/${index}`): Entry {
  return { epoch, index, kind: EntryKind.command, data: new TextEncoder().encode(text) };
}

export function noop(epoch: number, index: number): Entry {
  return { epoch, index, kind: EntryKind.noop, data: new Uint8Array(0) };
}

export function change(epoch: number, index: number, membership: Membership): Entry {
  const data = encodeMembershipEntry({ membership, context: new Uint8Array(0) });
  return { epoch, index, kind: EntryKind.membership, data };
}

/** Returns the stored form of `slots`, starting at slot 2: the entries and the rounds in which they were accepted. */
export function storedSlots(slots: readonly (readonly [number, number] | null)[]): {
  entries: Entry[];
  runs: HardState["runs"];
} {
  const entries: Entry[] = [];
  const runs: { startSlot: number; round: number }[] = [];
  let epoch = 1;
  slots.forEach((slot, i) => {
    // Slot 1 holds the membership.
    const index = i + 2;
    const round = slot?.[1] ?? 0;
    epoch = slot?.[0] ?? epoch;
    if (runs.at(-1)?.round !== round) runs.push({ startSlot: index, round });
    entries.push(
      slot === null ? { epoch, index, kind: EntryKind.hole, data: new Uint8Array(0) } : command(epoch, index),
    );
  });
  return { entries, runs };
}

/**
 * Runs member 1 in isolation. Slot 1 holds the membership, unless the member joins with an empty log (`voters: []`).
 */
export class PaxosHarness {
  readonly engine: Paxos;
  now = 1000;
  /** The number of the last write that the engine issued. */
  #write = 0;

  constructor(setup: HarnessSetup = {}) {
    const { voters = [1n, 2n, 3n], learners = [], slots = [] } = setup;
    const initialEntries = voters.length > 0 ? [change(1, 1, createMembership(voters, learners))] : [];
    const { entries, runs } = storedSlots(slots);
    const round = Math.max(initialEntries.length, ...slots.map((slot) => slot?.[1] ?? 0));
    const state = encodeHardState({
      ...emptyHardState,
      phase2: 0,
      round,
      decided: initialEntries.length,
      runs,
      ...setup.state,
    });
    const options = { ...defaultEngine, id: 1n, seed: 1, ...setup.options };
    const start = { state, snapshot: null, entries: [...initialEntries, ...entries], untrusted: false, ...setup.start };
    this.engine = new Paxos(options, start, this.now);
  }

  /** Steps the engine with `input` and returns its effects. */
  step(input: Input): HarnessEffects {
    this.engine.step(input, this.now);
    return this.takeEffects();
  }

  takeEffects(): HarnessEffects {
    const effects = this.engine.effects();
    if (effects.write !== null) this.#write = effects.write.number;
    const sent = effects.messages.map(({ to, requiredWrite, pieces }) => ({
      to,
      requiredWrite,
      ...decodeMessage(concatBytes(pieces)),
    }));
    return { ...effects, sent };
  }

  /** Delivers a message from a peer. Its round defaults to this member's current round. */
  receive(from: MemberId, message: Message, envelope: Partial<Envelope> = {}): HarnessEffects {
    const round = this.engine.status.epoch;
    const phase2 = envelope.phase2 ?? 0;
    const fullEnvelope = { round, incarnation: 7, priority: 0, untrusted: false, stalled: false, ...envelope, phase2 };
    return this.step({ type: "message", from, bytes: concatBytes(encodeMessage(fullEnvelope, message)) });
  }

  /** Reports all writes so far as durable. */
  sync(): HarnessEffects {
    return this.step({ type: "durable", write: this.#write });
  }

  tick(ms: number): HarnessEffects {
    this.now += ms;
    return this.step({ type: "tick" });
  }

  /** Advances time in small ticks until the member starts a pre-vote or phase 1. */
  timeOut(): HarnessEffects {
    for (let i = 0; i < 200; i++) {
      const effects = this.tick(25);
      if (this.engine.status.role !== "follower") return effects;
    }
    throw new Error("the member did not start an election");
  }

  /** Times out and wins the pre-vote with the votes of `supporters`. Returns the effects that contain the prepares. */
  campaign(supporters: readonly MemberId[] = [2n, 3n], envelope: Partial<Envelope> = {}): HarnessEffects {
    let effects = this.timeOut();
    for (const from of supporters) {
      if (this.engine.status.role !== "preCandidate") break;
      const requestedRound = this.engine.status.epoch + 1;
      effects = this.receive(from, { type: "preVoteResponse", requestedRound, granted: true }, envelope);
    }
    return effects;
  }

  /** Delivers a complete promise in a single part. */
  promise(
    from: MemberId,
    report: { firstSlot?: number; decided?: number; slots?: readonly ReportedSlot[] } = {},
    envelope: Partial<Envelope> = {},
  ): HarnessEffects {
    const { slots = [], decided = 1 } = report;
    const firstSlot = report.firstSlot ?? this.engine.status.commit + 1;
    return this.receive(
      from,
      { type: "promise", firstSlot, decided, replySeq: 1, partIndex: 0, partCount: 1, partFirstSlot: firstSlot, slots },
      envelope,
    );
  }

  /** Becomes leader with empty promises from `supporters`. Returns the effects of the winning step. */
  becomeLeader(supporters: readonly MemberId[] = [2n, 3n], envelope: Partial<Envelope> = {}): HarnessEffects {
    this.campaign(supporters, envelope);
    this.sync();
    const firstSlot = this.engine.status.commit + 1;
    for (const from of supporters) {
      const effects = this.promise(from, { firstSlot }, envelope);
      if (this.engine.status.role === "leader") return effects;
    }
    throw new Error(`expected to be leader after all promises, but the role is ${this.engine.status.role}`);
  }

  /** Delivers a peer's acknowledgement of all slots up to `lastContiguous`. */
  accepted(from: MemberId, lastContiguous: number, envelope: Partial<Envelope> = {}, session = 1): HarnessEffects {
    return this.receive(from, { type: "accepted", session, lastContiguous }, envelope);
  }

  /** Becomes leader and decides a value of the new round. */
  electAndCommit(supporters: readonly MemberId[] = [2n, 3n], envelope: Partial<Envelope> = {}): HarnessEffects {
    this.becomeLeader(supporters, envelope);
    this.sync();
    let effects = this.takeEffects();
    for (const from of supporters) effects = this.accepted(from, this.engine.status.lastIndex, envelope);
    return effects;
  }

  propose(text = "x"): HarnessEffects {
    const { epoch } = this.engine.status;
    return this.step({ type: "propose", id: 1, epoch, data: new TextEncoder().encode(text) });
  }

  /** Delivers an accept from `from`, the leader of `round`. */
  accept(from: MemberId, round: number, entries: readonly Entry[], decided = 0): HarnessEffects {
    const firstSlot = entries[0]?.index ?? 1;
    return this.receive(from, { type: "accept", session: 1, firstSlot, decided, entries }, { round });
  }

  prepare(from: MemberId, round: number, firstSlot: number, transfer = false): HarnessEffects {
    return this.receive(from, { type: "prepare", firstSlot, transfer }, { round });
  }

  /**
   * Describes slot 2 onwards as `epoch/index`, prefixed with `=` for a no-op or `+` for a membership change. A hole is
   * `-`.
   */
  get slots(): string[] {
    const { engine } = this;
    const descriptions: string[] = [];
    for (let index = 2; index <= engine.status.lastIndex; index++) {
      const entry = engine.entryAt(index);
      if (entry === null) continue;
      const prefix = entry.kind === EntryKind.noop ? "=" : entry.kind === EntryKind.membership ? "+" : "";
      descriptions.push(entry.kind === EntryKind.hole ? "-" : `${prefix}${entry.epoch}/${index}`);
    }
    return descriptions;
  }
}

/** Filters sent messages by type, and narrows their TypeScript type. */
export function ofType<T extends Message["type"]>(
  sent: readonly Sent[],
  type: T,
): (Sent & { readonly message: Extract<Message, { type: T }> })[] {
  return sent.filter(
    (each): each is Sent & { readonly message: Extract<Message, { type: T }> } => each.message.type === type,
  );
}

/** Builds an acceptor's report of one slot. */
export function reportedSlot(entry: Entry, round: number): ReportedSlot {
  return { entry, round };
}
