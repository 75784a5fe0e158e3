/**
 * One member's part in one group: the place where an engine's effects are carried out.
 *
 * All that happens in one turn of the event loop (frames, requests, finished writes) is fed to the engine first; at the
 * end of the turn its effects are taken once and carried out as one batch:
 *
 *     inputs ─▶ engine ─▶ effects ─┬▶ peers (what promises nothing yet)   ┐ at the same time
 *                                  ├▶ disk ─▶ durable ─▶ peers (what does)┘
 *                                  └▶ committed ─▶ keyspace ─▶ answers, watchers
 *
 * It talks to the world through the ports of `environment.ts` only, so that the simulator can be the world. It must not
 * know which engine runs, nor anything of gRPC or HTTP.
 */

import type { Clock, ClusterId, Logger, MemberId } from "../../environment.ts";
import type { QuorateError } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { LeaseId } from "../../shared/wire/kv.ts";
import type { Effects, Engine, Input, Refusal } from "../consensus/engine.ts";
import { FrameKind } from "../peers/transport.ts";
import type { AuthRegistry } from "../state-machine/auth/auth.ts";
import type { CommandResult, Keyspace } from "../state-machine/keyspace.ts";
import { WatchHub } from "../state-machine/watch-hub.ts";
import { Applier } from "./applier.ts";
import { applierEvents } from "./applier-events.ts";
import { Backpressure } from "./backpressure.ts";
import { Housekeeping } from "./compactor.ts";
import { ReplicaCounters } from "./counters.ts";
import { expectedMembers } from "./expected-members.ts";
import type { CallOptions, MemberChange, MemberChanged, ProposeOptions, Replica, ReplicaStatus } from "./interface.ts";
import { LeaderCalls } from "./leader-calls.ts";
import { leaderAnswers } from "./leader-handlers.ts";
import { Standing } from "./leader-tracker.ts";
import { Leasing } from "./leasing.ts";
import { LogTrimmer, retainedIndexAnswer } from "./log-trimmer.ts";
import type { ReplicaOptions } from "./options.ts";
import { Outbox } from "./outbox.ts";
import { PeerMeter } from "./peer-meter.ts";
import { Requests } from "./peer-rpc.ts";
import { Peers } from "./peers.ts";
import { Intake } from "./proposer.ts";
import { Reads } from "./reads.ts";
import { Reconfigurations } from "./reconfigurations.ts";
import { RecoveredAuth } from "./recovered-auth.ts";
import { Rejections } from "./rejections.ts";
import { Turns } from "./scheduler.ts";
import { Snapshots } from "./snapshots.ts";
import { Transfers } from "./transfers.ts";

/** Changes replayed to lagging watchers, and records of compacted history dropped, in one turn. */
const CATCH_UP_CHANGES = 5_000;
const SWEEP_RECORDS = 2_000;

export class GroupReplica implements Replica {
  readonly memberId: MemberId;
  readonly clusterId: ClusterId;
  readonly watches: WatchHub;
  readonly counters: ReplicaCounters = new ReplicaCounters();
  readonly #options: ReplicaOptions;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #engine: Engine;
  readonly #transport: PeerMeter;
  readonly #applier: Applier;
  readonly #backpressure: Backpressure;
  readonly #outbox: Outbox;
  readonly #intake: Intake;
  readonly #rejections: Rejections;
  readonly #reads = new Reads();
  readonly #requests: Requests;
  readonly #reconfigurations: Reconfigurations;
  readonly #transfers: Transfers;
  readonly #leasing: Leasing;
  readonly #leaderCalls: LeaderCalls;
  readonly #housekeeping: Housekeeping;
  readonly #snapshots: Snapshots;
  readonly #trimmer: LogTrimmer;
  readonly #peers: Peers;
  readonly #recoveredAuth: RecoveredAuth;
  readonly #standing: Standing;
  readonly #turns: Turns;
  #nextId = 1;
  #turning = false;
  /** The engine has had an input since it was asked for its effects; a new one has things to say, too. */
  #stepped = true;
  #stopped = false;
  #diskFull = false;

  constructor(given: ReplicaOptions) {
    const { environment, group, memberId } = given;
    const { clock, logger } = environment;
    const transport = new PeerMeter(given.transport, this.counters, clock);
    const options = { ...given, transport };
    this.#options = options;
    this.#clock = clock;
    this.#logger = logger;
    this.memberId = memberId;
    this.clusterId = options.clusterId;
    this.#engine = options.engine;
    this.#transport = transport;
    this.#recoveredAuth = new RecoveredAuth(options.keyspace.auth, options.storage.recovered.entries);
    this.#standing = new Standing(clock, options.engine.status);
    this.#turns = new Turns(clock, options.tickMs, {
      turn: () => this.#turn(),
      tick: () => this.#tick(),
      early: () => this.#step({ type: "tick" }),
    });
    const wake = (): void => this.#turns.wake();
    this.watches = new WatchHub(options.keyspace, wake);
    this.#transfers = new Transfers(clock, memberId);
    this.#outbox = new Outbox(({ to, pieces, bulk }) => {
      const sent = transport.send(to, group, FrameKind.engine, pieces, bulk);
      if (!sent && !bulk && this.#leads) this.counters.leaderSendFailures++;
    });
    const step = (input: Input): void => this.#step(input);
    const failed = (error: unknown): void => this.#fail(error);
    this.#intake = new Intake(options, { nextId: () => this.#nextId++, watchers: () => this.watches.size, step });
    this.#rejections = new Rejections(clock, () => this.keyspace.revision);
    this.#snapshots = new Snapshots(options, {
      counters: this.counters,
      entryBytes: (index) => this.#engine.entryAt(index)?.data.length ?? 0,
      status: () => this.#engine.status,
      step,
      keyspace: () => this.keyspace,
      isWithinEntry: () => this.#applier.isWithinEntry,
      applied: () => ({ meta: this.#applier.position, freeze: () => this.keyspace.freeze() }),
      failed,
    });
    this.#requests = new Requests(
      options,
      new Map([...leaderAnswers(() => this.#leaderCalls), retainedIndexAnswer(options.engine)]),
    );
    this.#trimmer = new LogTrimmer(options, this.#requests, step);
    this.#reconfigurations = new Reconfigurations(step);
    this.#leasing = new Leasing({
      clock,
      keyspace: () => this.keyspace,
      epochLed: () => (this.#leads ? this.#engine.status.epoch : 0),
      propose: (command, epoch, done) => this.propose(command, done, { onlyInEpoch: epoch }),
      linearize: (done) => this.linearize(done),
      expired: () => {
        this.counters.leasesExpired++;
      },
    });
    this.#leaderCalls = new LeaderCalls({
      clock,
      counters: this.counters,
      requests: this.#requests,
      leasing: this.#leasing,
      status: () => this.#engine.status,
      stopped: () => this.#stopped,
      members: () => this.keyspace.members,
      linearize: (done) => this.linearize(done),
      reconfigure: (plan, done) => {
        this.#reconfigurations.add(plan, done, this.#deadline({}));
        wake();
      },
      strictReconfigCheck: options.strictReconfigCheck,
      maxLearners: options.maxLearners,
      timeoutMs: options.callTimeoutMs,
    });
    this.#housekeeping = new Housekeeping(
      options.housekeeping,
      (command) => this.propose(command, () => {}, { onlyInEpoch: this.#leasing.epoch }),
      logger,
    );
    this.#peers = new Peers({ self: memberId, transport, clock, logger, known: options.knownPeers });
    this.#peers.update(options.keyspace.members.list());
    const events = applierEvents(this, {
      intake: this.#intake,
      reads: this.#reads,
      recoveredAuth: this.#recoveredAuth,
      snapshots: this.#snapshots,
      trimmer: this.#trimmer,
      peers: this.#peers,
      standing: this.#standing,
      reconfigurations: this.#reconfigurations,
      leasing: this.#leasing,
      removed: () => options.events.removed(),
      step,
      failed,
      wake,
    });
    this.#applier = new Applier({ clock, ...options, counters: this.counters, events });
    this.#backpressure = new Backpressure(options.maxBacklogBytes, this.#applier);
  }

  get keyspace(): Keyspace {
    return this.#applier.keyspace;
  }

  get auth(): AuthRegistry {
    return this.#recoveredAuth.auth ?? this.keyspace.auth;
  }

  get #leads(): boolean {
    return this.#engine.status.role === "leader";
  }

  start(): void {
    this.#turns.start();
  }

  /** Measures the round-trip time to each peer until the replica stops. */
  startProbes(): void {
    if (!this.#stopped) this.#transport.startProbes(this.#requests);
  }

  async stop(): Promise<void> {
    if (this.#stopped) return;
    this.#halt();
    await this.#snapshots.stop();
  }

  #halt(): void {
    this.#stopped = true;
    this.#turns.stop();
    this.#transport.stopProbes();
    this.#leasing.demote();
    this.#intake.stop(this.keyspace.revision);
    this.#reads.stop();
    this.#requests.stop();
    this.#reconfigurations.stop();
    this.#transfers.stop();
    this.#snapshots.demote();
    this.#standing.tell();
  }

  #fail(error: unknown): void {
    if (this.#stopped) return;
    this.#halt();
    this.#options.events.failed(error);
  }

  // ── What happens to a replica ──────────────────────────────────────────────────────────────────────────────────────

  frame(from: MemberId, kind: FrameKind, payload: Uint8Array): void {
    if (this.#stopped) return;
    this.#transport.received(from, payload.length);
    switch (kind) {
      case FrameKind.engine:
        return this.#step({ type: "message", from, bytes: payload });
      case FrameKind.forward:
        this.#intake.takeForward(from, payload, this.#engine.status);
        return this.#turns.wake();
      case FrameKind.request:
        return this.#requests.request(from, payload);
      case FrameKind.response:
        return this.#requests.response(from, payload);
      case FrameKind.snapshotChunk:
        return this.#snapshots.chunk(from, payload);
      case FrameKind.snapshotAck:
        return this.#snapshots.ack(from, payload);
    }
  }

  linkUp(peer: MemberId): void {
    if (this.#stopped) return;
    this.#transport.linkUp(peer);
    this.#step({ type: "linkUp", peer });
    this.#intake.linkReplaced(peer);
    this.#snapshots.linkUp(peer);
  }

  linkLost(peer: MemberId): void {
    if (this.#stopped) return;
    this.#transport.linkLost(peer);
    this.#requests.linkLost(peer);
    this.#step({ type: "linkLost", peer });
  }

  /** Writes up to this number are on disk. */
  durable(write: number): void {
    if (this.#stopped) return;
    this.#stepBeforeTurn({ type: "durable", write });
    this.#backpressure.durable(write);
    this.#outbox.written(this.#backpressure.acknowledged(this.#standing.hasLeader));
    // A peer waits for this; the rest of the turn can wait.
    this.#transport.flush();
    this.#turn();
  }

  diskFull(isFull: boolean): void {
    this.#diskFull = isFull;
  }

  // ── What those above ask ───────────────────────────────────────────────────────────────────────────────────────────

  propose(command: Uint8Array, done: (result: CommandResult) => void, options: ProposeOptions = {}): void {
    if (!this.#stopped && this.#intake.add(command, done, this.#deadline(options), options)) return this.#turns.wake();
    this.counters.proposalsFailed++;
    this.#rejections.add(done, this.#stopped ? "stopped" : "overloaded");
  }

  linearize(done: (error: QuorateError | null) => void, options: CallOptions = {}): void {
    if (this.#stopped) return this.#clock.soon(() => done(etcdErrors.serverStopped()));
    this.counters.readIndexes++;
    this.#reads.add(done, this.#deadline(options));
    this.#turns.wake();
  }

  renewLease(id: LeaseId): Promise<number> {
    return this.#leaderCalls.renewLease(id);
  }

  leaseTimeToLive(id: LeaseId): Promise<{ grantedTtl: number; ttl: number } | null> {
    return this.#leaderCalls.leaseTimeToLive(id);
  }

  changeMembership(change: MemberChange): Promise<MemberChanged> {
    return this.#leaderCalls.changeMembership(change);
  }

  expectedMembers(): MemberChanged["members"] {
    return expectedMembers(this.keyspace.members, this.#engine);
  }

  async transferLeadership(to: MemberId): Promise<void> {
    if (this.#stopped || !this.#leads) throw etcdErrors.notLeader();
    if (to === this.memberId) return;
    const id = this.#nextId++;
    const done = this.#transfers.add(id, this.#options.callTimeoutMs);
    this.#step({ type: "transfer", id, to });
    await done;
  }

  status(): ReplicaStatus {
    const { liveBytes, historyBytes } = this.keyspace;
    return {
      engine: this.#engine.status,
      liveBytes,
      historyBytes,
      diskBytes: this.#options.diskBytes(),
      quotaBytes: this.#options.housekeeping.quotaBytes,
      diskFull: this.#diskFull,
      pending: this.#intake.pending,
      leaderlessMs: this.#standing.leaderlessMs,
      connected: this.#peers.connected(),
    };
  }

  onStatusChange(handle: () => void): () => void {
    return this.#standing.onChange(handle);
  }

  #deadline({ timeoutMs }: CallOptions): number {
    return this.#clock.now() + (timeoutMs ?? this.#options.callTimeoutMs);
  }

  // ── A turn ─────────────────────────────────────────────────────────────────────────────────────────────────────────

  #step(input: Input): void {
    this.#stepBeforeTurn(input);
    // A turn under way takes the effects itself.
    if (!this.#turning) this.#turns.wake();
  }

  /** For who takes a turn right after it. */
  #stepBeforeTurn(input: Input): void {
    if (this.#stopped) return;
    this.#stepped = true;
    try {
      this.#engine.step(input, this.#clock.now());
    } catch (error) {
      this.#fail(error);
    }
  }

  #turn(): void {
    if (this.#stopped || this.#turning) return;
    this.#turning = true;
    try {
      const now = this.#clock.now();
      this.#feed(now);
      this.#drain(now);
      // One slice: what is left comes in the next turn, after heartbeats and requests.
      if (this.#apply()) this.#drain(now);
      this.#transport.flush();
    } catch (error) {
      this.#fail(error);
    } finally {
      this.#turning = false;
    }
  }

  /** What the engine refuses or answers may lead to further inputs: until it has had none since it was asked. */
  #drain(now: number): void {
    while (this.#stepped && !this.#stopped) {
      this.#stepped = false;
      this.#carryOut(this.#engine.effects(), now);
    }
  }

  /** Hands what waits here to the engine, or to the leader. */
  #feed(now: number): void {
    if (this.#reads.due(now) && this.#engine.status.leader !== 0n) {
      const id = this.#nextId++;
      this.#reads.ask(id, now);
      this.#step({ type: "read", id });
    }
    this.#reconfigurations.run(now, () => this.#nextId++, this.#engine.status.durableIndex);
    this.#intake.feed(this.#engine.status, now, this.keyspace.revision, this.#backpressure.allowance);
  }

  #carryOut(effects: Effects, now: number): void {
    for (const { level, fields, message } of effects.notices) this.#logger[level](fields, message);
    if (effects.installSnapshot !== null) this.#applier.install(effects.installSnapshot);
    this.#outbox.post(effects.messages);
    if (effects.write !== null) {
      // The peers first: their disks are to work at the same time as ours.
      this.#transport.flush();
      this.counters.logBytes += this.#backpressure.issued(effects.write);
      this.#options.storage.write(effects.write);
    }
    for (const { id, index } of effects.accepted) {
      if (!this.#intake.accepted(id)) this.#reconfigurations.accepted(id, index);
    }
    for (const { id, reason, detail } of effects.refused) this.#refused(id, reason, detail, now);
    this.#applier.committed(effects.committed);
    for (const { id, index } of effects.reads) this.#reads.indexed(id, index, this.#applier.index);
    for (const { to, index } of effects.sendSnapshot) this.#snapshots.send(to, index);
    if (effects.statusChanged) this.#statusChanged();
    if (effects.wakeAt !== null) this.#turns.wakeAt(effects.wakeAt, now);
  }

  #refused(id: number, reason: Refusal, detail: string, now: number): void {
    if (this.#intake.refused(id, reason, now)) return;
    if (this.#reads.refused(id, now)) this.counters.readIndexesFailed++;
    else if (!this.#transfers.refused(id, reason)) this.#reconfigurations.refused(id, reason, detail, now);
  }

  /** Applies a slice of what is committed; true if the engine should be asked again. */
  #apply(): boolean {
    const before = this.#applier.index;
    if (this.#snapshots.limitRetainedHistory() && this.#applier.run()) this.#turns.wake();
    this.#outbox.written(this.#backpressure.acknowledged(this.#standing.hasLeader));
    const { index } = this.#applier;
    if (index !== before) {
      this.#step({ type: "applied", index });
      this.watches.publish();
      this.#reads.applied(index);
      this.#promoteIfLeading();
      this.#snapshots.applied(index);
    }
    if (this.#applier.isWithinEntry) this.watches.publish();
    if (this.watches.catchUp(CATCH_UP_CHANGES)) this.#turns.wake();
    if (this.#applier.sweep(SWEEP_RECORDS)) this.#turns.wake();
    return index !== before;
  }

  #tick(): void {
    const now = this.#clock.now();
    this.#stepBeforeTurn({ type: "tick" });
    if (this.#stopped) return;
    this.counters.proposalsFailed += this.#intake.expire(now, this.#standing.hasLeader, this.keyspace.revision);
    this.counters.slowReadIndexes += this.#reads.expire(now);
    this.#leasing.tick();
    this.#snapshots.tick();
    this.#trimmer.tick(now);
    this.#peers.tick();
    if (this.#leasing.epoch !== 0) this.#housekeeping.tick(now, this.keyspace);
    this.#turn();
  }

  #statusChanged(): void {
    const { status } = this.#engine;
    if (this.#standing.leaderChanged(status)) {
      if (status.leader !== 0n) this.counters.leaderChanges++;
      this.#reads.retryNow();
      if (status.leader !== 0n) this.#requests.leaderChanged(status.leader);
    }
    if (this.#standing.becameTrusted(status)) this.#options.storage.markTrusted();
    this.#intake.statusChanged(status);
    this.#transfers.statusChanged(status);
    if (status.role === "leader") {
      this.#promoteIfLeading();
    } else {
      this.#leasing.demote();
      this.#housekeeping.demote();
      this.#snapshots.demote();
    }
    this.#standing.tell();
  }

  /** Leases are counted down by a leader whose state includes all that its predecessors committed. */
  #promoteIfLeading(): void {
    const { role, epoch } = this.#engine.status;
    if (role === "leader" && this.#applier.epoch === epoch) this.#leasing.promote();
  }
}
