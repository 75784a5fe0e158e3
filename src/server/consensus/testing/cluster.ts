/**
 * A cluster in virtual time: engines with a simulated network, disks and clocks. The safety properties are checked at
 * every step, and the same seed produces the same run.
 *
 * Time is in milliseconds. The clock jumps from event to event, so simulating minutes takes milliseconds.
 */
import type { MemberId } from "../../../environment.ts";
import type { Effects, EngineOptions, Entry, Input, Notice, Outbound } from "../engine.ts";
import type { EngineKind } from "../engines.ts";
import { fingerprint } from "../invariant-checks/fingerprint.ts";
import { Properties } from "../invariant-checks/properties.ts";
import { createMembership } from "../membership.ts";
import { withObserver } from "../observed-engine.ts";
import { SeededRandom } from "../random.ts";
import { type ClusterOptions, defaultEngine } from "./cluster-options.ts";
import { describeCluster } from "./describe-cluster.ts";
import { EventQueue } from "./event-queue.ts";
import { SimMember } from "./sim-member.ts";
import { SimNetwork } from "./sim-network.ts";

export { type ClusterOptions, defaultEngine } from "./cluster-options.ts";

export class Cluster {
  readonly random: SeededRandom;
  readonly properties: Properties;
  readonly members: Map<MemberId, SimMember> = new Map();
  readonly network: SimNetwork;
  /** The true time. Each member's own clock may differ from it (see `SimMember.clock`). */
  time = 0;
  /** By request ID: the log position of each accepted proposal or membership change, or null for a refusal. */
  readonly proposals: Map<number, { epoch: number; index: number } | null> = new Map();
  readonly refusals: { member: MemberId; id: number; reason: string }[] = [];
  readonly completedReads: { member: MemberId; id: number; index: number }[] = [];
  /** The most recent notices. Older ones are discarded in long runs. */
  readonly notices: { time: number; member: MemberId; notice: Notice }[] = [];
  readonly #options: ClusterOptions;
  readonly #kind: EngineKind;
  readonly #queue = new EventQueue();
  #nextId = 1;

  constructor(kind: EngineKind, options: ClusterOptions) {
    this.properties = new Properties(kind);
    this.#kind = withObserver(kind, this.properties);
    this.#options = options;
    this.random = new SeededRandom(options.seed);
    this.network = new SimNetwork(this.random, (ms, run) => this.after(ms, run));
    if (options.checkDurable !== false) {
      this.properties.diskProbe = (id, { index, epoch }) => this.members.get(id)?.disk.contains(index, epoch) === true;
    }
    const membership = createMembership(options.voters, options.learners ?? []);
    const initialState = kind.genesis(membership, new Uint8Array(0));
    for (const id of [...options.voters, ...(options.learners ?? []), ...(options.joiners ?? [])]) {
      const member = new SimMember(id);
      if (!(options.joiners ?? []).includes(id)) {
        member.disk.state = initialState.state;
        member.disk.entries = [...initialState.entries];
      }
      this.members.set(id, member);
    }
    for (const id of this.members.keys()) this.start(id);
  }

  member(id: MemberId): SimMember {
    const member = this.members.get(id);
    if (member === undefined) throw new Error(`unknown member ${id}`);
    return member;
  }

  /** The engine of a running member. */
  engine(id: MemberId): NonNullable<SimMember["engine"]> {
    const { engine } = this.member(id);
    if (engine === null) throw new Error(`member ${id} is not running`);
    return engine;
  }

  // Running

  /** Runs all events due within the next `ms`. */
  run(ms: number): void {
    const end = this.time + ms;
    while (this.#queue.nextAt <= end) this.#runNextEvent();
    this.time = end;
  }

  /** Runs until `condition` holds. Throws an error containing `description` if that takes longer than `withinMs`. */
  runUntil(condition: () => boolean, withinMs: number, description: string): void {
    const end = this.time + withinMs;
    while (!condition()) {
      if (!this.advance(end))
        throw new Error(
          `timed out after ${withinMs} ms of virtual time waiting for: ${description}\n${this.describe()}`,
        );
    }
  }

  /** Runs the next event that is due by `until`. If there is none, advances the clock to `until` and returns false. */
  advance(until: number): boolean {
    if (this.#queue.nextAt <= until) {
      this.#runNextEvent();
      return true;
    }
    this.time = until;
    return false;
  }

  #runNextEvent(): void {
    const event = this.#queue.take();
    if (event === null) return;
    this.time = Math.max(this.time, event.at);
    event.run();
  }

  /** Schedules `run` for `ms` from now. */
  after(ms: number, run: () => void): void {
    this.#queue.add(this.time + ms, run);
  }

  // Members

  /** Starts a member from its disk. Does nothing if it is already up. */
  start(id: MemberId): void {
    const member = this.member(id);
    if (member.up) return;
    const options = {
      ...defaultEngine,
      ...this.#options.engine,
      ...this.#options.perMember?.(id),
      id,
      seed: this.random.uint32(),
    };
    member.start(this.#kind.create, options, this.time);
    const { incarnation } = member;
    const tick = (): void => {
      if (member.incarnation !== incarnation || !member.up) return;
      this.after((this.#options.tickMs ?? 25) * (0.9 + 0.2 * this.random.fraction()), tick);
      const limitMs = this.#options.silenceLimitMs?.(id);
      if (limitMs !== undefined && !member.paused) {
        const { leader, epoch } = this.engine(id).status;
        this.feed(id, { type: "silenceLimit", leader, epoch, limitMs });
      }
      this.feed(id, { type: "tick" });
    };
    this.after(this.random.fraction() * (this.#options.tickMs ?? 25), tick);
    member.drain(this.#events);
    if (this.#options.reportLinks === true) {
      for (const peer of this.members.values()) {
        if (peer === member || !peer.up) continue;
        this.after(2, () => this.#reportLink(peer.id, id));
        this.after(2, () => this.#reportLink(id, peer.id));
      }
    }
  }

  /**
   * Crashes a member. Its in-flight writes are discarded, or with "keepRandomPrefix" a random prefix of them reaches
   * the disk. If `reportLinks` is set, its peers are notified of the lost link.
   */
  crash(id: MemberId, inFlightWrites: "discard" | "keepRandomPrefix" = "discard"): void {
    const member = this.member(id);
    if (!member.up) return;
    const { inFlight } = member.disk;
    member.stop(inFlightWrites === "discard" ? 0 : this.random.below(inFlight.length + 1));
    if (this.#options.reportLinks !== true) return;
    for (const peer of this.members.values()) {
      if (peer !== member) this.after(0.1 + this.random.fraction(), () => this.#reportLink(peer.id, id));
    }
  }

  restart(id: MemberId): void {
    this.crash(id);
    this.start(id);
  }

  #reportLink(id: MemberId, peer: MemberId): void {
    const up = this.member(peer).up && !this.network.isCut(id, peer);
    this.feed(id, { type: up ? "linkUp" : "linkLost", peer });
  }

  /** Pauses a member, like SIGSTOP. Its inputs are queued until it resumes, except for ticks, which are dropped. */
  pause(id: MemberId): void {
    this.member(id).paused = true;
  }

  resume(id: MemberId): void {
    const member = this.member(id);
    member.paused = false;
    const inputs = member.queuedInputs;
    member.queuedInputs = [];
    for (const input of inputs) this.feed(id, input);
  }

  feed(id: MemberId, input: Input): void {
    this.member(id).feed(input, this.time, this.#events);
  }

  // Links

  /** Delivers a forged message that `from` never sent. */
  forge(from: MemberId, to: MemberId, bytes: Uint8Array): void {
    this.properties.markForged(bytes);
    this.feed(to, { type: "message", from, bytes });
  }

  /** Cuts the link between two members in both directions. */
  cutBetween(a: MemberId, b: MemberId): void {
    this.network.cutBetween(a, b);
  }

  /** Cuts a member off from all others. */
  isolate(id: MemberId): void {
    for (const other of this.members.keys()) if (other !== id) this.cutBetween(id, other);
  }

  /** Restores all cut links. */
  heal(): void {
    this.network.cutLinks.clear();
  }

  // Client requests. Each method returns the ID of its request.

  propose(id: MemberId, data: Uint8Array): number {
    const requestId = this.#nextId++;
    this.feed(id, { type: "propose", id: requestId, epoch: this.engine(id).status.epoch, data });
    return requestId;
  }

  read(id: MemberId): number {
    const requestId = this.#nextId++;
    this.feed(id, { type: "read", id: requestId });
    return requestId;
  }

  reconfigure(
    id: MemberId,
    change: Extract<Input, { type: "reconfigure" }>["change"],
    context: Uint8Array = new Uint8Array(0),
  ): number {
    const requestId = this.#nextId++;
    this.feed(id, { type: "reconfigure", id: requestId, change, context });
    return requestId;
  }

  transfer(id: MemberId, to: MemberId): number {
    const requestId = this.#nextId++;
    this.feed(id, { type: "transfer", id: requestId, to });
    return requestId;
  }

  // Inspection

  /** The quorum configuration shared by all members. */
  get quorums(): Pick<EngineOptions, "flexibleQuorum"> {
    return { flexibleQuorum: this.#options.engine?.flexibleQuorum ?? null };
  }

  /** The leader with the highest epoch among the members that are up (even if paused), or 0n if there is none. */
  get leader(): MemberId {
    let leader: MemberId = 0n;
    let epoch = -1;
    for (const member of this.members.values()) {
      const status = member.engine?.status;
      if (status?.role === "leader" && status.epoch > epoch) {
        leader = member.id;
        epoch = status.epoch;
      }
    }
    return leader;
  }

  /** Waits for a leader that has committed an entry of its epoch. */
  elect(withinMs = 10_000): MemberId {
    const isReady = (): boolean => this.leader !== 0n && this.engine(this.leader).status.settled;
    this.runUntil(isReady, withinMs, "a leader that has committed in its epoch");
    return this.leader;
  }

  /** Returns true if all given members have applied every entry that any member has committed. */
  haveConverged(ids: Iterable<MemberId>): boolean {
    for (const id of ids) if (this.member(id).applied < this.committed) return false;
    return true;
  }

  /** Returns true if the proposal with this ID was committed. */
  isCommitted(requestId: number): boolean {
    const position = this.proposals.get(requestId);
    if (position === undefined || position === null) return false;
    return this.properties.committed.epochAt(position.index) === position.epoch;
  }

  /** The highest index that any member has committed. */
  get committed(): number {
    return this.properties.committed.lastIndex;
  }

  describe(): string {
    return describeCluster(this);
  }

  // Executing effects

  readonly #events = {
    send: (member: SimMember, message: Outbound): void => this.#send(member, message),
    effects: (member: SimMember, effects: Effects): void => this.#executeEffects(member, effects),
  };

  #send(member: SimMember, message: Outbound): void {
    const { to } = message;
    this.properties.sent(member.id, message);
    if (!this.members.has(to)) return;
    const bytes = concatBytes(message.pieces);
    this.network.send(member.id, to, this.#kind.inspector.message(bytes), bytes, () => {
      this.feed(to, { type: "message", from: member.id, bytes });
    });
  }

  #executeEffects(member: SimMember, effects: Effects): void {
    const { id, incarnation } = member;
    if (effects.write !== null && Number.isFinite(member.diskDelayMs)) this.finishWrites(id, member.diskDelayMs);
    if (effects.wakeAt !== null) {
      const delay = Math.max(0, (effects.wakeAt - member.clock(this.time)) / member.rate);
      // The extra 1e-6 ms keeps a rounding error from waking the member just before `wakeAt`.
      this.after(delay + 1e-6, () => member.incarnation === incarnation && this.feed(id, { type: "tick" }));
    }
    if (effects.installSnapshot !== null) {
      member.install(effects.installSnapshot);
      this.properties.applied(id, member.applied, member.hash);
    }
    for (const entry of effects.committed) this.#apply(member, entry);
    for (const { id: requestId, epoch, index } of effects.accepted) this.proposals.set(requestId, { epoch, index });
    for (const { id: requestId, reason } of effects.refused) {
      this.proposals.set(requestId, null);
      this.refusals.push({ member: id, id: requestId, reason });
    }
    for (const { id: requestId, index } of effects.reads)
      this.completedReads.push({ member: id, id: requestId, index });
    for (const notice of effects.notices) this.notices.push({ time: this.time, member: id, notice });
    if (this.notices.length > 2000) this.notices.splice(0, 1000);
    for (const { to, index } of effects.sendSnapshot) this.#sendSnapshot(member, to, index);
    const applied = member.applied;
    if (effects.committed.length > 0) {
      this.after(0.1, () => {
        if (member.incarnation === incarnation)
          this.feed(id, { type: "applied", index: Math.min(applied, member.applied) });
      });
      this.#snapshotIfDue(member);
    }
  }

  /** Completes all writes that are currently in flight, after `delayMs`. */
  finishWrites(id: MemberId, delayMs: number): void {
    const member = this.member(id);
    const { incarnation } = member;
    const writeNumber = member.disk.inFlight.at(-1)?.number;
    if (writeNumber === undefined) return;
    this.after(delayMs, () => {
      // Writes complete in order, so a later, faster write may already have completed this one.
      if (member.incarnation === incarnation && member.up && member.disk.inFlight[0] !== undefined) {
        if (member.disk.inFlight[0].number <= writeNumber) this.feed(id, { type: "durable", write: writeNumber });
      }
    });
  }

  #apply(member: SimMember, entry: Entry): void {
    const { index, epoch, kind, data } = entry;
    // The simulated state machine's state is a running hash of the applied entries. 0x01000193 is the FNV prime.
    const hash = (Math.imul(member.hash, 0x01000193) ^ fingerprint(entry)) >>> 0;
    member.recordApplied(index, epoch, kind, data, hash);
    this.properties.applied(member.id, index, hash);
  }

  #snapshotIfDue(member: SimMember): void {
    const interval = this.#options.snapshotEvery ?? 0;
    const snapshotIndex = member.disk.snapshot?.meta.index ?? 0;
    if (interval === 0 || member.applied < snapshotIndex + interval) return;
    const meta = member.snapshotMeta;
    const { hash, incarnation, id } = member;
    this.after(3, () => {
      if (member.incarnation !== incarnation || !member.up || member.paused) return;
      if (meta.index <= (member.disk.snapshot?.meta.index ?? 0)) return;
      member.disk.publish({ meta, hash });
      this.feed(id, {
        type: "compact",
        snapshot: meta,
        upTo: Math.max(0, meta.index - (this.#options.keepEntries ?? 0)),
      });
      member.disk.release(meta.index);
    });
  }

  #sendSnapshot(member: SimMember, to: MemberId, index: number): void {
    const { id, incarnation } = member;
    const file = member.disk.snapshot;
    const report = (ok: boolean): void => {
      if (member.incarnation === incarnation) this.feed(id, { type: "snapshotSent", to, index, ok });
    };
    if (file === null || file.meta.index < index) {
      this.after(1, () => report(false));
      return;
    }
    this.after(this.random.between(5, 50), () => {
      const target = this.member(to);
      const lost =
        !target.up || target.paused || this.network.isCut(id, to) || this.random.bernoulli(this.network.lossRate);
      if (!lost) {
        target.disk.publish(file);
        target.receivedSnapshotHashes.set(file.meta.index, file.hash);
        this.feed(to, { type: "snapshotReceived", from: id, snapshot: file.meta });
      }
      report(!lost);
    });
  }
}

/** Concatenates byte arrays. */
export function concatBytes(pieces: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(pieces.reduce((sum, piece) => sum + piece.length, 0));
  let offset = 0;
  for (const piece of pieces) {
    bytes.set(piece, offset);
    offset += piece.length;
  }
  return bytes;
}
