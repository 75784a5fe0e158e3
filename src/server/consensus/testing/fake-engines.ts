/** Fake engines for testing the invariant checks. A test sets their state and effects directly to cause a violation. */
import assert from "node:assert/strict";
import type { MemberId } from "../../../environment.ts";
import type { Effects, Engine, EngineStart, Entry, Input, Outbound, SnapshotMeta, Status, Write } from "../engine.ts";
import { EntryKind } from "../engine.ts";
import { Properties } from "../invariant-checks/properties.ts";
import { SafetyViolation } from "../invariant-checks/violation.ts";
import { createMembership, type Membership } from "../membership.ts";
import { genesis } from "../raft/genesis.ts";
import { emptyHardState, encodeHardState, type HardState } from "../raft/hard-state.ts";
import { raftInspector } from "../raft/inspect.ts";
import { encodeMessage, type Message } from "../raft/messages.ts";
import { concatBytes, defaultEngine } from "./cluster.ts";

const noEffects: Effects = {
  write: null,
  messages: [],
  committed: [],
  reads: [],
  accepted: [],
  refused: [],
  sendSnapshot: [],
  installSnapshot: null,
  notices: [],
  statusChanged: false,
  wakeAt: null,
};

export const initialMembership: Membership = createMembership([1n, 2n, 3n]);
const genesisEntry = genesis(initialMembership, new Uint8Array(0)).entries[0] as Entry;

export class FakeEngine implements Engine {
  status: Status;
  log: Entry[];
  incarnation: number;
  lastWriteNumber = 0;
  /** The index of the snapshot that the engine started from, or 0. `log` begins at the next index. */
  readonly baseIndex: number;

  constructor(id: MemberId, incarnation: number, start: EngineStart) {
    this.incarnation = incarnation;
    this.log = [...start.entries];
    this.baseIndex = start.snapshot?.index ?? 0;
    this.status = {
      id,
      role: "follower",
      leader: 0n,
      epoch: this.log.at(-1)?.epoch ?? start.snapshot?.epoch ?? 0,
      commit: Math.max(this.baseIndex, Math.min(1, this.log.length)),
      applied: 0,
      lastIndex: this.baseIndex + this.log.length,
      durableIndex: 0,
      firstIndex: this.baseIndex + 1,
      membership: start.snapshot?.membership ?? initialMembership,
      settled: false,
      transferee: 0n,
      untrusted: start.untrusted,
      diskStalled: false,
      peers: new Map(),
      droppedMessages: 0,
    };
  }

  entryAt(index: number): Entry | null {
    return this.log[index - this.baseIndex - 1] ?? null;
  }

  step(): void {}

  effects(): Effects {
    return noEffects;
  }
}

export class FakeCluster {
  readonly properties: Properties = new Properties({ name: "raft", inspector: raftInspector });
  readonly engines: Map<MemberId, FakeEngine> = new Map();
  /** The time on every member's clock, in ms. */
  now = 0;

  /**
   * Starts the members of a new cluster, each with the genesis entry committed. Pass an empty list to start the
   * members manually.
   */
  constructor(ids: readonly MemberId[] = [1n, 2n, 3n]) {
    for (const id of ids) {
      this.start(id, { entries: [genesisEntry], state: hardState({ epoch: 1 }) });
      this.drain(id, { committed: [genesisEntry] });
    }
  }

  engine(id: MemberId): FakeEngine {
    return this.engines.get(id) as FakeEngine;
  }

  start(id: MemberId, start: Partial<EngineStart>, status: Partial<Status> = {}): void {
    const fullStart = { state: null, snapshot: null, entries: [], untrusted: false, ...start };
    const engine = new FakeEngine(id, (this.engines.get(id)?.incarnation ?? 0) + 1, fullStart);
    engine.status = { ...engine.status, ...status };
    this.engines.set(id, engine);
    this.properties.started(id, engine.incarnation, fullStart, engine, { ...defaultEngine, id, seed: 1 });
  }

  /** Reports that the member processed `input`, and updates its status with `status`. */
  step(id: MemberId, status: Partial<Status>, input: Input = { type: "tick" }): void {
    const engine = this.engine(id);
    engine.status = { ...engine.status, ...status };
    this.properties.stepped(id, engine.incarnation, input, this.now);
  }

  /** Reports that the member emitted `effects`. */
  drain(id: MemberId, effects: Partial<Effects>): void {
    const engine = this.engine(id);
    this.properties.drained(id, engine.incarnation, { ...noEffects, ...effects }, engine.status);
  }

  /** Appends entries in memory and emits the write, truncating the log first if `overrides.truncateFrom` is set. */
  write(id: MemberId, entries: readonly Entry[], overrides: Partial<Write> = {}): void {
    const engine = this.engine(id);
    const { truncateFrom = null } = overrides;
    if (truncateFrom !== null) engine.log.length = truncateFrom - engine.baseIndex - 1;
    engine.log.push(...entries);
    this.step(id, { lastIndex: engine.baseIndex + engine.log.length });
    this.drain(id, {
      write: { number: ++engine.lastWriteNumber, snapshot: null, truncateFrom, entries, state: null, ...overrides },
    });
  }

  /** Reports all of the member's writes as durable. */
  sync(id: MemberId): void {
    this.step(id, {}, { type: "durable", write: this.engine(id).lastWriteNumber });
  }

  /** Writes entries and reports them as durable. */
  store(id: MemberId, entries: readonly Entry[], overrides: Partial<Write> = {}): void {
    this.write(id, entries, overrides);
    this.sync(id);
  }

  /** Advances time by `ms`, rounded up to whole ticks, and ticks only this member. */
  wait(id: MemberId, ms: number): void {
    const tickMs = defaultEngine.heartbeatIntervalMs / 2;
    for (const end = this.now + ms; this.now < end;) {
      this.now += tickMs;
      this.step(id, {});
    }
  }

  /** Persists the member's vote for `candidate`. */
  vote(id: MemberId, epoch: number, candidate: MemberId): void {
    this.store(id, [], { state: hardState({ epoch, vote: candidate }) });
  }

  /** Makes the member the leader of `epoch`. Each of `voters` whose durable epoch is lower votes for it first. */
  becomeLeader(id: MemberId, epoch: number, voters: readonly MemberId[] = [...this.engines.keys()]): void {
    for (const voter of voters) if (this.#durableEpoch(voter) < epoch) this.vote(voter, epoch, id);
    this.step(id, { role: "leader", epoch, leader: id });
    this.drain(id, {});
  }

  #durableEpoch(id: MemberId): number {
    return this.properties.members.get(id)?.durableEpoch ?? 0;
  }

  /** Stores the entries on every member and commits them on the leader. */
  commit(leader: MemberId, entries: readonly Entry[]): void {
    for (const id of this.engines.keys()) this.store(id, entries);
    this.step(leader, { commit: entries.at(-1)?.index ?? 0 });
    this.drain(leader, { committed: entries });
  }

  /** Reports that `to` received a message, and returns the encoded message. */
  deliver(from: MemberId, to: MemberId, epoch: number, message: Message): Uint8Array {
    const bytes = concatBytes(this.message(to, epoch, message).pieces);
    this.step(to, {}, { type: "message", from, bytes });
    return bytes;
  }

  message(to: MemberId, epoch: number, message: Message, requiredWrite = 0): Outbound {
    const envelope = { epoch, incarnation: 1, priority: 0, untrusted: false, stalled: false };
    return { to, pieces: encodeMessage(envelope, message), requiredWrite, bulk: false };
  }
}

export function hardState(state: Partial<HardState>): Uint8Array {
  return encodeHardState({ ...emptyHardState, ...state });
}

export function snapshotAt(index: number, epoch: number, membership: Membership = initialMembership): SnapshotMeta {
  return { index, epoch, membership };
}

/** Creates a no-op entry, which a leader appends when it is elected. */
export function noop(epoch: number, index: number): Entry {
  return { epoch, index, kind: EntryKind.noop, data: new Uint8Array(0) };
}

/** Asserts that `action` violates `property` with a message that matches `pattern`. */
export function assertViolation(property: string, pattern: RegExp, action: () => void): void {
  assert.throws(action, (error: unknown) => {
    assert.ok(error instanceof SafetyViolation, String(error));
    assert.equal(error.property, property);
    assert.match(error.message, pattern);
    return true;
  });
}
