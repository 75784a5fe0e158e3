/**
 * One member of a simulated cluster: an engine, its disk, a trivial state machine, and the messages held until a write
 * is durable.
 */
import type { MemberId } from "../../../environment.ts";
import type { Effects, Engine, EngineFactory, EngineOptions, Input, Outbound, SnapshotMeta } from "../engine.ts";
import { EntryKind } from "../engine.ts";
import { decodeMembershipEntry, emptyMembership, type Membership } from "../membership.ts";
import { SimDisk } from "./sim-disk.ts";

export interface MemberEvents {
  /** Called after each `drain` with the engine's effects. */
  effects(member: SimMember, effects: Effects): void;
  /** Called when a message is ready to be sent. */
  send(member: SimMember, message: Outbound): void;
}

export class SimMember {
  readonly id: MemberId;
  readonly disk: SimDisk = new SimDisk();
  /** Null while the member is down. */
  engine: Engine | null = null;
  /** Incremented on every start. Events scheduled for an earlier incarnation are ignored. */
  incarnation = 0;
  /** This member's clock reads `offset + trueTime * rate`. */
  rate = 1;
  offset = 0;
  /** While the process is paused, its inputs other than ticks are queued in `queuedInputs`. */
  paused = false;
  queuedInputs: Input[] = [];
  /** The index and epoch of the last applied entry. */
  applied = 0;
  appliedEpoch = 0;
  /** The state machine's whole state: a running hash of the applied entries. */
  hash = 0;
  /** The membership as of the last applied entry. */
  membership: Membership = emptyMembership;
  /** The state hash of each received snapshot, by index. */
  readonly receivedSnapshotHashes: Map<number, number> = new Map();
  /** Write latency in ms of true time. Infinity simulates a stalled disk. */
  diskDelayMs = 1;
  #messagesAfterWrite: Outbound[] = [];
  #lastDurableWrite = 0;

  constructor(id: MemberId) {
    this.id = id;
  }

  get up(): boolean {
    return this.engine !== null;
  }

  clock(trueTime: number): number {
    return this.offset + trueTime * this.rate;
  }

  /** Changes the clock's rate without making the clock jump. */
  setRate(rate: number, trueTime: number): void {
    this.offset += (this.rate - rate) * trueTime;
    this.rate = rate;
  }

  start(factory: EngineFactory, options: EngineOptions, trueTime: number): void {
    const start = this.disk.open();
    this.incarnation++;
    this.#messagesAfterWrite = [];
    this.#lastDurableWrite = 0;
    this.queuedInputs = [];
    this.paused = false;
    this.receivedSnapshotHashes.clear();
    this.applied = start.snapshot?.index ?? 0;
    this.appliedEpoch = start.snapshot?.epoch ?? 0;
    this.membership = start.snapshot?.membership ?? emptyMembership;
    this.hash = this.disk.snapshot?.hash ?? 0;
    this.engine = factory(options, start, this.clock(trueTime));
  }

  /** Crashes the member. Only the first `persistedWrites` in-flight writes reach the disk. */
  stop(persistedWrites: number): void {
    this.engine = null;
    this.disk.crash(persistedWrites);
  }

  /**
   * Steps the engine with one input and executes the resulting effects. A stopped member ignores the input. A paused
   * member queues it, unless it is a tick.
   */
  feed(input: Input, trueTime: number, events: MemberEvents): void {
    if (this.engine === null) return;
    if (this.paused) {
      if (input.type !== "tick") this.queuedInputs.push(input);
      return;
    }
    const now = this.clock(trueTime);
    if (input.type === "durable") {
      this.disk.complete(input.write);
      this.#lastDurableWrite = Math.max(this.#lastDurableWrite, input.write);
    }
    this.engine.step(input, now);
    if (input.type === "durable") this.#sendUnblockedMessages(events);
    this.drain(events);
  }

  /** Submits the engine's write, sends or holds its messages, and passes all of its effects to `events`. */
  drain(events: MemberEvents): void {
    if (this.engine === null) return;
    const effects = this.engine.effects();
    if (effects.write !== null) this.disk.begin(effects.write);
    for (const message of effects.messages) {
      if (message.requiredWrite <= this.#lastDurableWrite) events.send(this, message);
      else this.#messagesAfterWrite.push(message);
    }
    events.effects(this, effects);
  }

  #sendUnblockedMessages(events: MemberEvents): void {
    const messages = this.#messagesAfterWrite;
    this.#messagesAfterWrite = [];
    for (const message of messages) {
      if (message.requiredWrite <= this.#lastDurableWrite) events.send(this, message);
      else this.#messagesAfterWrite.push(message);
    }
  }

  /** Records an applied entry. Tracks the membership too, because snapshot metadata needs it. */
  recordApplied(index: number, epoch: number, kind: EntryKind, data: Uint8Array, hash: number): void {
    this.applied = index;
    this.appliedEpoch = epoch;
    this.hash = hash;
    if (kind === EntryKind.membership) this.membership = decodeMembershipEntry(data).membership;
  }

  /** Replaces the applied state with that of a received snapshot. */
  install({ index, epoch, membership }: SnapshotMeta): void {
    this.applied = index;
    this.appliedEpoch = epoch;
    this.hash = this.receivedSnapshotHashes.get(index) ?? 0;
    this.membership = membership;
  }

  get snapshotMeta(): SnapshotMeta {
    return { index: this.applied, epoch: this.appliedEpoch, membership: this.membership };
  }
}
