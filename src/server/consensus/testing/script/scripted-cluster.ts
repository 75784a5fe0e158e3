/**
 * A cluster of engines driven entirely by a scenario script.
 *
 * Message delivery and disk writes take no simulated time, unless the script holds them. After each command,
 * `runUntilIdle` processes all pending events in FIFO order. The clock advances only in `wait` and `timeOut`. The
 * safety properties are checked at every step, unless `checkSafety` is false.
 */
import type { MemberId } from "../../../../environment.ts";
import { InvariantViolation } from "../../../../errors.ts";
import type { Effects, Engine, EngineOptions, Entry, Input, Outbound } from "../../engine.ts";
import type { EngineKind } from "../../engines.ts";
import type { DiskProbe } from "../../invariant-checks/commit-rule.ts";
import { fingerprint } from "../../invariant-checks/fingerprint.ts";
import { Properties } from "../../invariant-checks/properties.ts";
import { createMembership, describeMembership } from "../../membership.ts";
import { withObserver } from "../../observed-engine.ts";
import { concatBytes } from "../cluster.ts";
import { defaultEngine } from "../cluster-options.ts";
import { SimMember } from "../sim-member.ts";
import { Clients } from "./clients.ts";
import type { ProtocolFormat } from "./format.ts";
import { Network, type Packet, type SendOutcome } from "./network.ts";
import { ScriptError } from "./scenario-file.ts";
import { formatEffects, formatStatus, Transcript } from "./transcript.ts";

export interface ScriptedClusterSetup {
  readonly voters: readonly MemberId[];
  readonly learners: readonly MemberId[];
  /** Members that start with an empty disk, to be added to the cluster later. */
  readonly joiners: readonly MemberId[];
  readonly engine: Partial<EngineOptions>;
  /** Whether the safety properties are checked. */
  readonly checkSafety: boolean;
}

/** The tick interval, in ms of simulated global time. */
export const tickMs = 25;
/** Limit on the events in one `runUntilIdle` call. Exceeding it indicates an endless exchange of messages. */
const maxEvents = 20_000;
/** How long `timeOut` waits for a member to act. Longer than any election timeout in a script. */
const maxTimeoutWaitMs = 60_000;

export class ScriptedCluster {
  readonly members: Map<MemberId, SimMember> = new Map();
  readonly network: Network = new Network();
  readonly clients: Clients = new Clients();
  readonly transcript: Transcript = new Transcript();
  readonly format: ProtocolFormat;
  readonly #properties: Properties | null;
  time = 0;
  readonly #setup: ScriptedClusterSetup;
  readonly #kind: EngineKind;
  #pendingEvents: (() => void)[] = [];
  #wakeups: { readonly at: number; readonly id: MemberId; readonly incarnation: number }[] = [];
  /** Transcript lines for the messages sent with the batch of effects that is being handled. */
  #sentLines: string[] = [];
  /** Entries that are committed but not applied yet, by member. */
  readonly #unapplied = new Map<MemberId, Entry[]>();
  readonly #applyingHeld = new Set<MemberId>();
  /** Set when a member sends a message or starts a write. `timeOut` waits for it. */
  #hasSentOrWritten = false;

  constructor(format: ProtocolFormat, setup: ScriptedClusterSetup) {
    this.format = format;
    this.#setup = setup;
    this.#properties = setup.checkSafety ? new Properties(format.kind) : null;
    this.#kind = this.#properties === null ? format.kind : withObserver(format.kind, this.#properties);
    this.#setDiskChecks(true);
    const initialState = this.#kind.genesis(createMembership(setup.voters, setup.learners), new Uint8Array(0));
    for (const id of [...setup.voters, ...setup.learners, ...setup.joiners]) {
      const member = new SimMember(id);
      if (!setup.joiners.includes(id)) {
        member.disk.state = initialState.state;
        member.disk.entries = [...initialState.entries];
      }
      this.members.set(id, member);
      this.#unapplied.set(id, []);
    }
    for (const id of this.members.keys()) this.start(id);
  }

  member(id: MemberId): SimMember {
    const member = this.members.get(id);
    if (member === undefined)
      throw new ScriptError(`unknown member ${id}, expected one of: ${[...this.members.keys()].join(", ")}`);
    return member;
  }

  /** The engine of a running member. */
  engine(id: MemberId): Engine {
    const { engine } = this.member(id);
    if (engine === null) throw new ScriptError(`member ${id} is not running`);
    return engine;
  }

  /** Returns the formatted status and membership of each member. */
  statuses(): Map<MemberId, { readonly text: string; readonly members: string }> {
    const statuses = new Map<MemberId, { text: string; members: string }>();
    for (const [id, { engine }] of this.members) {
      const text = engine === null ? "down" : formatStatus(engine.status);
      const members = engine === null ? "" : describeMembership(engine.status.membership);
      statuses.set(id, { text, members });
    }
    return statuses;
  }

  // Time and events

  /** Processes pending events until none are left, without advancing the clock. */
  runUntilIdle(): void {
    for (let events = 0; this.#pendingEvents.length > 0; events++) {
      if (events > maxEvents) throw new ScriptError(`the cluster did not become idle after ${maxEvents} events`);
      (this.#pendingEvents.shift() as () => void)();
    }
  }

  wait(ms: number): void {
    const end = this.time + ms;
    while (this.time < end) {
      const nextTickAt = (Math.floor(this.time / tickMs) + 1) * tickMs;
      const nextWakeAt = Math.min(...this.#wakeups.map(({ at }) => at));
      this.time = Math.min(end, nextTickAt, Math.max(nextWakeAt, this.time));
      for (const { id, incarnation } of this.#takeDueWakeups()) {
        if (this.member(id).incarnation === incarnation) this.#tick(id);
      }
      if (this.time === nextTickAt) for (const id of this.members.keys()) this.#tick(id);
    }
  }

  #takeDueWakeups(): { readonly id: MemberId; readonly incarnation: number }[] {
    const due = this.#wakeups.filter(({ at }) => at <= this.time);
    if (due.length > 0) this.#wakeups = this.#wakeups.filter(({ at }) => at > this.time);
    return due;
  }

  #tick(id: MemberId): void {
    this.feed(id, { type: "tick" });
    this.runUntilIdle();
  }

  /** Advances the clock and ticks only this member, until it sends a message or starts a write. */
  timeOut(id: MemberId): void {
    this.engine(id); // Throws if the member is not running.
    const end = this.time + maxTimeoutWaitMs;
    this.#hasSentOrWritten = false;
    while (!this.#hasSentOrWritten) {
      this.time += tickMs;
      if (this.time > end)
        throw new ScriptError(`member ${id} sent no message and started no write within ${maxTimeoutWaitMs} ms`);
      this.feed(id, { type: "tick" });
    }
    this.runUntilIdle();
  }

  feed(id: MemberId, input: Input): void {
    const member = this.member(id);
    try {
      member.feed(input, this.time, this.#events);
    } catch (error) {
      this.#halt(member, error);
    }
  }

  /** Stops a member that detected an invariant violation. Any other error is rethrown and fails the test. */
  #halt(member: SimMember, error: unknown): void {
    if (!(error instanceof InvariantViolation)) throw error;
    this.transcript.record(`${member.id} stops: ${error.message}`);
    member.stop(0);
  }

  // Members

  start(id: MemberId): void {
    const member = this.member(id);
    if (member.up) throw new ScriptError(`member ${id} is already running`);
    const options = {
      ...defaultEngine,
      ...this.#setup.engine,
      id,
      seed: Number(id) * 1000 + member.incarnation,
    };
    this.#unapplied.set(id, []);
    member.start(this.#kind.create, options, this.time);
    member.drain(this.#events);
  }

  /** Crashes the member and drops its pending reads. Only the first `persistedWrites` in-flight writes persist. */
  crash(id: MemberId, persistedWrites = 0): void {
    const member = this.member(id);
    this.engine(id); // Throws if the member is not running.
    const { inFlight } = member.disk;
    if (persistedWrites > inFlight.length)
      throw new ScriptError(
        `member ${id} has ${inFlight.length} writes in flight, expected at least ${persistedWrites}`,
      );
    member.stop(persistedWrites);
    this.clients.dropPendingReads(id);
  }

  /** Simulates SIGSTOP. The member's inputs are queued until it resumes, except for ticks, which are dropped. */
  pause(id: MemberId): void {
    this.member(id).paused = true;
  }

  /** Simulates SIGCONT: delivers the queued inputs. */
  resume(id: MemberId): void {
    const member = this.member(id);
    member.paused = false;
    const inputs = member.queuedInputs;
    member.queuedInputs = [];
    for (const input of inputs) this.feed(id, input);
  }

  /** Sets the rate of the member's clock relative to global time, without changing its current reading. */
  setClockRate(id: MemberId, rate: number): void {
    const member = this.member(id);
    member.offset = member.clock(this.time) - this.time * rate;
    member.rate = rate;
  }

  /** Completes the first `count` in-flight writes, or all of them by default. */
  sync(id: MemberId, count: number = Number.POSITIVE_INFINITY): void {
    const { inFlight } = this.member(id).disk;
    if (count !== Number.POSITIVE_INFINITY && count > inFlight.length)
      throw new ScriptError(`member ${id} has ${inFlight.length} writes in flight, expected at least ${count}`);
    const last = inFlight[Math.min(count, inFlight.length) - 1];
    if (last !== undefined) this.feed(id, { type: "durable", write: last.number });
  }

  holdApplying(id: MemberId): void {
    this.#applyingHeld.add(id);
  }

  releaseApplying(id: MemberId): void {
    this.#applyingHeld.delete(id);
    this.#apply(this.member(id));
  }

  /** Snapshots the applied state and compacts the log, keeping the last `keepEntries` applied entries. */
  takeSnapshot(id: MemberId, keepEntries: number): void {
    const member = this.member(id);
    const meta = member.snapshotMeta;
    member.disk.publish({ meta, hash: member.hash });
    this.transcript.record(`${id} takes snapshot ${meta.epoch}/${meta.index}`);
    this.feed(id, { type: "compact", snapshot: meta, upTo: Math.max(0, meta.index - keepEntries) });
    member.disk.release(meta.index);
  }

  /**
   * Applies `damage` to the disk of a stopped member, to simulate the loss of durable data. From then on, the commit
   * rule checker no longer inspects the disks.
   */
  damageDisk(id: MemberId, damage: (disk: SimMember["disk"]) => void): void {
    const member = this.member(id);
    if (member.up) throw new ScriptError(`member ${id} is running: crash it first`);
    damage(member.disk);
    this.#properties?.recordDataLoss(id);
    this.#setDiskChecks(false);
  }

  /**
   * Sets whether the commit rule checker inspects the simulated disks. Inspecting them is valid only while no disk has
   * lost data.
   */
  #setDiskChecks(enabled: boolean): void {
    if (this.#properties === null) return;
    const probe: DiskProbe = (id, { index, epoch }) => this.members.get(id)?.disk.contains(index, epoch) === true;
    this.#properties.diskProbe = enabled ? probe : null;
  }

  /** Queues a packet for delivery to its receiver. */
  deliver(packet: Packet): void {
    this.#pendingEvents.push(packet.onDelivered);
  }

  // Effect handling

  readonly #events = {
    send: (member: SimMember, message: Outbound): void => this.#send(member, message),
    effects: (member: SimMember, effects: Effects): void => this.#handleEffects(member, effects),
  };

  #send(member: SimMember, message: Outbound): void {
    const { to } = message;
    const from = member.id;
    this.#properties?.sent(from, message);
    const bytes = concatBytes(message.pieces);
    const { type, text, periodic } = this.format.message(bytes);
    const onDelivered = (): void => this.feed(to, { type: "message", from, bytes });
    const outcome = this.#route({ from, to, type, text, onDelivered, onDropped: () => undefined });
    this.#hasSentOrWritten = true;
    if (periodic && outcome !== "held" && this.transcript.detail === "nonPeriodic") return;
    this.#sentLines.push(`${from} -> ${to} ${text}${outcome === "sent" ? "" : ` (${outcome})`}`);
  }

  #route(packet: Packet): SendOutcome {
    const outcome = this.members.get(packet.to)?.up === true ? this.network.route(packet) : "lost";
    if (outcome === "sent") this.#pendingEvents.push(packet.onDelivered);
    else if (outcome === "lost") packet.onDropped();
    return outcome;
  }

  #handleEffects(member: SimMember, effects: Effects): void {
    const { id, incarnation } = member;
    const { clients, transcript } = this;
    for (const { id: requestId, epoch, index } of effects.accepted) clients.byId(requestId).position = { epoch, index };
    for (const { id: requestId, reason } of effects.refused) clients.byId(requestId).refusal = reason;
    for (const { id: requestId, index } of effects.reads) clients.byId(requestId).readIndex = index;
    const sentLines = this.#sentLines;
    this.#sentLines = [];
    for (const line of formatEffects(id, effects, sentLines, clients, this.format)) transcript.record(line);
    if (effects.write !== null) {
      const { number } = effects.write;
      this.#hasSentOrWritten = true;
      if (Number.isFinite(member.diskDelayMs)) {
        this.#pendingEvents.push(
          () => member.incarnation === incarnation && this.feed(id, { type: "durable", write: number }),
        );
      }
    }
    if (effects.wakeAt !== null) {
      // The extra 1e-6 ms keeps a rounding error from waking the member just before `wakeAt`.
      const at = this.time + Math.max(0, (effects.wakeAt - member.clock(this.time)) / member.rate) + 1e-6;
      this.#wakeups.push({ at, id, incarnation });
    }
    if (effects.installSnapshot !== null) {
      this.#unapplied.set(id, []);
      member.install(effects.installSnapshot);
      this.#properties?.applied(id, member.applied, member.hash);
    }
    for (const entry of effects.committed) {
      clients.recordCommitted(entry);
      this.#unapplied.get(id)?.push(entry);
    }
    for (const { to, index } of effects.sendSnapshot) this.#sendSnapshot(member, to, index);
    this.#apply(member);
  }

  /** Acts as the state machine: applies the committed entries, then completes the reads that were waiting for them. */
  #apply(member: SimMember): void {
    const { id, incarnation } = member;
    if (!this.#applyingHeld.has(id)) {
      const entries = this.#unapplied.get(id)?.splice(0) ?? [];
      for (const entry of entries) {
        const { index, epoch, kind, data } = entry;
        // The state is a running hash of the applied entries. 0x01000193 is the FNV prime.
        const hash = (Math.imul(member.hash, 0x01000193) ^ fingerprint(entry)) >>> 0;
        member.recordApplied(index, epoch, kind, data, hash);
        this.#properties?.applied(id, index, hash);
      }
      const { applied } = member;
      if (entries.length > 0) {
        this.#pendingEvents.push(
          () => member.incarnation === incarnation && this.feed(id, { type: "applied", index: applied }),
        );
      }
    }
    for (const read of this.clients.pendingReads(id)) {
      if ((read.readIndex ?? 0) > member.applied) continue;
      read.result = this.clients.valueAt(member.applied);
      this.transcript.record(`${id} serves read ${read.name}: ${read.result}`);
    }
  }

  #sendSnapshot(member: SimMember, to: MemberId, index: number): void {
    const { id: from, incarnation } = member;
    const file = member.disk.snapshot;
    const report = (ok: boolean): void => {
      if (member.incarnation === incarnation) this.feed(from, { type: "snapshotSent", to, index, ok });
    };
    const onDropped = (): void => {
      this.#pendingEvents.push(() => report(false));
    };
    if (file === null || file.meta.index < index) return onDropped();
    const onDelivered = (): void => {
      const target = this.member(to);
      if (!target.up) return report(false);
      target.disk.publish(file);
      target.receivedSnapshotHashes.set(file.meta.index, file.hash);
      this.feed(to, { type: "snapshotReceived", from, snapshot: file.meta });
      report(true);
    };
    const text = `snapshot ${file.meta.epoch}/${file.meta.index}`;
    const outcome = this.#route({ from, to, type: "snapshot", text, onDelivered, onDropped });
    this.transcript.record(`${from} -> ${to} ${text}${outcome === "sent" ? "" : ` (${outcome})`}`);
  }
}
