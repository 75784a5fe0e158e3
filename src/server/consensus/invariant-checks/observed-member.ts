/**
 * The observer's model of one member: its status before and after the latest input, and its issued and durable writes.
 */
import type { MemberId } from "../../../environment.ts";
import type {
  Effects,
  Engine,
  EngineOptions,
  EngineStart,
  Input,
  Position,
  Role,
  SnapshotMeta,
  Write,
} from "../engine.ts";
import type { EngineInspector, InspectedState } from "../inspect.ts";
import { emptyMembership, type Membership } from "../membership.ts";
import { DiskLog } from "./disk-log.ts";

/** A copy of the status fields that the properties use. */
export class StatusView {
  role: Role = "follower";
  epoch = 0;
  commit = 0;
  firstIndex = 1;
  lastIndex = 0;
  membership: Membership = emptyMembership;

  capture(engine: Engine): void {
    const { status } = engine;
    this.role = status.role;
    this.epoch = status.epoch;
    this.commit = status.commit;
    this.firstIndex = status.firstIndex;
    this.lastIndex = status.lastIndex;
    this.membership = status.membership;
  }
}

const logStart: Position = { index: 0, epoch: 0 };

export class ObservedMember {
  readonly id: MemberId;
  readonly #inspector: EngineInspector;
  /** The number of times that the member has started, or 0 if it never has. */
  incarnation = 0;
  #engine: Engine | null = null;
  #options: EngineOptions | null = null;
  /** The member's own clock at the latest input, in ms. */
  #clockMs = 0;
  /**
   * Running time of this incarnation in ms, excluding process pauses, during which a member cannot act. Each gap
   * between two inputs counts as at most one heartbeat interval.
   */
  runningMs = 0;
  /** The status before and after the latest input. */
  before: StatusView = new StatusView();
  status: StatusView = new StatusView();

  /** The log after all issued writes, and after only the durable ones. */
  written: DiskLog = new DiskLog(logStart, []);
  durable: DiskLog = new DiskLog(logStart, []);
  /** Durable logs of earlier incarnations that were lost to a fault. */
  readonly lostLogs: DiskLog[] = [];
  /** The durable log as it was before each truncation or snapshot installation in the current durable epoch. */
  readonly formerLogs: DiskLog[] = [];
  /** Writes that are issued but not durable yet, oldest first. */
  inflight: Write[] = [];
  /** Number of this incarnation's last durable write. */
  durableWrite = 0;
  /** The engine's hard state on disk. */
  durableState: Uint8Array | null = null;
  /** The newest snapshot known to be on disk. */
  snapshot: Position = logStart;
  /** The highest epoch ever persisted, and the persisted votes by epoch. */
  durableEpoch = 0;
  readonly durableVotes: Map<number, MemberId> = new Map();
  /** The longest lease promise ever persisted, in ms. */
  durableLeaseMs = 0;
  /**
   * Whether a fault destroyed durable data, so that the next start may recover less. The storage must report a
   * `detectable` loss. A `hidden` loss may look as if the data had never been written.
   */
  loss: "none" | "detectable" | "hidden" = "none";

  /**
   * The highest index emitted as committed in this incarnation, or covered by a snapshot that it started from or
   * installed.
   */
  emittedIndex = 0;
  /** The commit index when this incarnation's effects were last drained. */
  knownCommit = 0;
  /** The epoch that the member led when its effects were last drained, or 0 if it was not the leader. */
  leadershipEpoch = 0;

  constructor(id: MemberId, inspector: EngineInspector) {
    this.id = id;
    this.#inspector = inspector;
  }

  get engine(): Engine {
    if (this.#engine === null) throw new Error(`member ${this.id} was never started`);
    return this.#engine;
  }

  /** The options of the current incarnation. */
  get options(): EngineOptions {
    if (this.#options === null) throw new Error(`member ${this.id} was never started`);
    return this.#options;
  }

  /** Whether the member considers itself the leader of this epoch. */
  isLeaderOf(epoch: number): boolean {
    return this.status.role === "leader" && this.status.epoch === epoch;
  }

  /** Whether the member led the same epoch before and after the latest input. */
  get remainsLeader(): boolean {
    const { before, status } = this;
    return before.role === "leader" && status.role === "leader" && before.epoch === status.epoch;
  }

  /** Starts an incarnation. Everything that it recovered counts as durable. */
  start(incarnation: number, start: EngineStart, engine: Engine, options: EngineOptions): void {
    if (this.loss !== "none" || start.untrusted) {
      this.lostLogs.push(this.durable, new DiskLog(this.snapshot, []));
      this.snapshot = logStart;
    }
    // An in-flight write may have reached the disk and removed entries that earlier messages referred to, so keep the
    // old log.
    if (this.inflight.some(({ truncateFrom, snapshot }) => truncateFrom !== null || snapshot !== null)) {
      this.formerLogs.push(this.durable);
    }
    const base = start.snapshot ?? logStart;
    this.incarnation = incarnation;
    this.#engine = engine;
    this.#options = options;
    this.#clockMs = Number.POSITIVE_INFINITY;
    this.runningMs = 0;
    this.status.capture(engine);
    this.before.capture(engine);
    this.written = DiskLog.of(base, start.entries);
    this.durable = this.written.copy();
    this.inflight = [];
    this.durableWrite = 0;
    this.recordSnapshot(base);
    this.#setDurableState(start.state);
    this.loss = "none";
    this.emittedIndex = base.index;
    this.knownCommit = this.status.commit;
    this.leadershipEpoch = 0;
  }

  /** Records an input that was processed at `clockMs` on the member's clock. */
  step(input: Input, clockMs: number): void {
    this.runningMs += Math.max(0, Math.min(clockMs - this.#clockMs, this.options.heartbeatIntervalMs));
    this.#clockMs = clockMs;
    if (input.type === "durable") this.#completeWrites(input.write);
    else if (input.type === "compact") this.recordSnapshot(input.snapshot);
    else if (input.type === "snapshotReceived") this.#recordReceivedSnapshot(input.snapshot);
    const { before } = this;
    this.before = this.status;
    this.status = before;
    this.status.capture(this.engine);
  }

  /** Records the effects that the engine's owner (the replica or a test harness) drained. */
  drain({ write, installSnapshot, committed }: Effects): void {
    if (write !== null) {
      this.written.write(write);
      this.inflight.push(write);
    }
    this.emittedIndex = Math.max(this.emittedIndex, installSnapshot?.index ?? 0, committed.at(-1)?.index ?? 0);
    this.knownCommit = this.status.commit;
    this.leadershipEpoch = this.status.role === "leader" ? this.status.epoch : 0;
  }

  #completeWrites(number: number): void {
    let completedCount = 0;
    for (const write of this.inflight) {
      if (write.number > number) break;
      const former = write.truncateFrom !== null || write.snapshot !== null ? this.durable.copy() : null;
      this.durable.write(write);
      if (write.state !== null) this.#setDurableState(write.state);
      // Keep the old log even if this write began the epoch: a candidate that loses at once has already advertised that
      // log.
      if (former !== null) this.formerLogs.push(former);
      completedCount++;
    }
    this.inflight.splice(0, completedCount);
    this.durableWrite = Math.max(this.durableWrite, number);
  }

  #setDurableState(bytes: Uint8Array | null): void {
    this.durableState = bytes;
    const state = bytes === null ? null : this.#inspector.state(bytes);
    if (state !== null) this.#recordHardState(state);
  }

  #recordHardState({ epoch, vote, leaseDurationMs }: InspectedState): void {
    if (epoch > this.durableEpoch) this.formerLogs.length = 0;
    this.durableEpoch = Math.max(this.durableEpoch, epoch);
    if (vote !== 0n && !this.durableVotes.has(epoch)) this.durableVotes.set(epoch, vote);
    this.durableLeaseMs = Math.max(this.durableLeaseMs, leaseDurationMs);
  }

  /** Records a durable snapshot and compacts both logs up to it. */
  recordSnapshot(position: Position): void {
    if (position.index <= this.snapshot.index) return;
    this.snapshot = { index: position.index, epoch: position.epoch };
    this.written.compact(position);
    this.durable.compact(position);
  }

  /** Records a received snapshot. The log may not reach it yet, but a restart would recover from it. */
  #recordReceivedSnapshot(snapshot: SnapshotMeta): void {
    if (snapshot.index > this.snapshot.index) this.snapshot = { index: snapshot.index, epoch: snapshot.epoch };
  }
}
