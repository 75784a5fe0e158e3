/**
 * Moves commands from their callers into the log. The commands of one event-loop iteration are batched. The leader
 * proposes the batch to its own engine, and any other member forwards it to the leader. On the leader, this module also
 * proposes the batches that other members forward, and may first wait for more commands (`commit-delay.ts`).
 */

import type { Clock, GroupId, MemberId } from "../../environment.ts";
import type { QuorateError } from "../../errors.ts";
import { PendingMap } from "../../shared/collections/pending-map.ts";
import type { Input, Refusal, Status } from "../consensus/engine.ts";
import { FrameKind, type Transport } from "../peers/transport.ts";
import { clusterCommand } from "../state-machine/command.ts";
import type { CommandResult } from "../state-machine/keyspace.ts";
import { type BatchId, batchWeight, commandCount, encodeBatch } from "./batch.ts";
import { type Backlog, CommitDelay, isFullRound } from "./commit-delay.ts";
import type { ReplicaCounters } from "./counters.ts";
import { encodeForwardHeader, type ForwardedBatch } from "./forward-frame.ts";
import type { ProposeOptions } from "./interface.ts";
import type { MemoryAdmission } from "./memory-admission.ts";
import type { ReplicaOptions } from "./options.ts";
import { ForwardDeduplicator, Proposals } from "./proposals.ts";
import { WatcherHint } from "./watcher-hint.ts";

/**
 * Delay before retrying after a temporary refusal, such as too many uncommitted bytes, so that acknowledgements can
 * arrive.
 */
const PROPOSE_RETRY_MS = 5;

interface QueuedForward {
  readonly type: "forwarded";
  readonly from: MemberId;
  readonly forwarded: ForwardedBatch;
  readonly order: number;
  readonly deadline: number;
}

type SubmittedBatch = { readonly type: "own"; readonly sequence: number } | QueuedForward;

/** A batch that the leader has not passed to its engine yet. */
interface HeldBatch {
  readonly epoch: number;
  readonly data: Uint8Array;
  readonly submitted: SubmittedBatch;
  /** From this time on, the batch no longer waits for memory. */
  readonly deadline: number;
}

/** The sequence number of the compactions that precede a held batch. No caller waits for them. */
const UNTRACKED_SEQUENCE = 0;

export interface ProposerPorts {
  readonly nextId: () => number;
  readonly watchers: () => number;
  /** Returns null if memory is unlimited. */
  readonly admission: () => MemoryAdmission | null;
  readonly step: (input: Input) => void;
  /** Schedules a call of `feed`. */
  readonly wake: () => void;
}

export class Proposer {
  readonly #self: MemberId;
  /** Random number chosen at each start, which distinguishes this run's batches from earlier ones. */
  readonly #boot: number;
  readonly #group: GroupId;
  readonly #transport: Transport;
  readonly #ports: ProposerPorts;
  readonly #counters: ReplicaCounters;
  readonly #proposals: Proposals;
  readonly #hint: WatcherHint;
  readonly #delay: CommitDelay;
  readonly #deduplicator = new ForwardDeduplicator();
  /**
   * Batches forwarded by other members that are not in the log yet. The queue is bounded, because each member limits
   * how much it forwards per call timeout.
   */
  #forwarded: QueuedForward[] = [];
  #nextOrder = 0;
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #submitted = new PendingMap<SubmittedBatch>();
  /** A batch that waits for the memory to delete keys, and the batches that were submitted after it. */
  #held: HeldBatch[] = [];
  #notBefore = 0;
  /** True if commands wait until an entry is applied, because they might not fit into memory. */
  #waitsForMemory = false;

  constructor(options: ReplicaOptions, counters: ReplicaCounters, ports: ProposerPorts) {
    this.#self = options.memberId;
    this.#clock = options.environment.clock;
    this.#timeoutMs = options.callTimeoutMs;
    this.#boot = options.environment.random.uint32();
    this.#group = options.group;
    this.#transport = options.transport;
    this.#ports = ports;
    this.#counters = counters;
    this.#hint = new WatcherHint(options);
    this.#delay = new CommitDelay(options.commitDelay, this.#clock, () => {
      counters.commitDelaysExpired++;
      ports.wake();
    });
    this.#proposals = new Proposals({ maxCommands: options.maxPendingCommands, maxBytes: options.maxPendingBytes });
  }

  /** Number of commands that have no result yet. */
  get pending(): number {
    return this.#proposals.count;
  }

  /** True while a command has no result, or a forwarded batch is not in the log. */
  get hasWork(): boolean {
    return this.pending > 0 || this.#forwarded.length > 0 || this.#held.length > 0;
  }

  /**
   * Queues a command. Returns false if that would exceed the limit on pending commands or bytes. A command with
   * `onlyInEpoch` is exempt from the limits.
   */
  add(command: Uint8Array, done: (result: CommandResult) => void, deadline: number, options: ProposeOptions): boolean {
    return this.#proposals.add(command, done, deadline, options);
  }

  /** Queues a batch if this member is the leader of its epoch and it is not a duplicate. */
  handleForward(from: MemberId, forwarded: ForwardedBatch, { role, epoch }: Status): void {
    if (role !== "leader" || forwarded.epoch !== epoch) return;
    if (!this.#deduplicator.accept(epoch, from, forwarded.boot, forwarded.sequence)) return;
    const deadline = this.#clock.now() + this.#timeoutMs;
    this.#forwarded.push({ type: "forwarded", from, forwarded, order: this.#nextOrder++, deadline });
  }

  /**
   * Called at the end of an event-loop iteration. Submits about `maxBytes` of forwarded commands and the same
   * amount of local commands, unless there is no leader, or the delay after a refusal or the commit delay is still
   * running. First updates the watcher hint, and fails the commands that are restricted to another epoch
   * or whose calls have ended.
   */
  feed(status: Status, now: number, revision: number, maxBytes: number): void {
    const { role, leader, epoch } = status;
    this.#hint.update(status, this.#ports.watchers(), now);
    this.#proposals.refuseOutdated(epoch, revision);
    this.#counters.proposalsDropped += this.#proposals.dropCancelled(revision);
    if (leader === 0n || now < this.#notBefore) return;
    this.#submitHeld();
    if (this.#held.length > 0) return;
    const allowance =
      role === "leader" ? Math.min(maxBytes, this.#ports.admission()?.allowance() ?? maxBytes) : maxBytes;
    this.#waitsForMemory = allowance < maxBytes;
    // A single voter sends no messages, and its log already combines the writes that arrive during a sync.
    const replicates = role === "leader" && status.membership.voters.length > 1;
    if (replicates && allowance > 0 && this.#delay.waits(status, this.#backlog(), now)) return;
    for (let left = allowance; role === "leader" && left > 0 && !this.#proposals.hasUrgent;) {
      const queued = this.#forwarded.shift();
      if (queued === undefined) break;
      left -= batchWeight(queued.forwarded.batch);
      this.#propose(queued.forwarded.epoch, queued.forwarded.batch, queued);
      this.#ports.step({ type: "peerWaiting", peer: queued.from });
    }
    if (this.#proposals.hasWaiting) {
      // Subtract the bytes already queued on the link to the leader, because heartbeat responses have to wait behind
      // the forwarded batches.
      let left = allowance - (role === "leader" ? 0 : (this.#transport.link(leader)?.queuedBytes ?? 0));
      while (left > 0 && this.#proposals.hasWaiting) {
        const batch = this.#proposals.takeBatch(epoch, (sequence, all) => encodeBatch(this.#batchId(sequence), all));
        if (batch !== null) left -= batchWeight(batch.bytes);
      }
    }
    if (!this.#proposals.hasInFlight) return;
    this.#proposals.sendUnsent(epoch, leader, ({ sequence, bytes }) => {
      if (role === "leader") {
        this.#propose(epoch, bytes, { type: "own", sequence });
        return true;
      }
      return this.#transport.send(
        leader,
        this.#group,
        FrameKind.forward,
        [encodeForwardHeader(epoch, this.#batchId(sequence)), bytes],
        false,
      );
    });
  }

  /** Called when the engine accepts a proposal. Returns false if the ID does not belong to this proposer. */
  accepted(id: number): boolean {
    return this.#submitted.delete(id);
  }

  /** Called when the engine refuses a proposal. Returns false if the ID does not belong to this proposer. */
  refused(id: number, reason: Refusal, now: number): boolean {
    const submitted = this.#submitted.get(id);
    if (submitted === undefined) return false;
    this.#submitted.delete(id);
    this.#ports.admission()?.refused(id);
    this.#notBefore = now + PROPOSE_RETRY_MS;
    this.#requeue(submitted, reason);
    // The held batches must not overtake the refused one.
    for (const held of this.#held.splice(0)) this.#requeue(held.submitted, reason);
    return true;
  }

  #requeue(submitted: SubmittedBatch, reason: Refusal): void {
    if (submitted.type === "own") this.#proposals.requeue(submitted.sequence);
    // A forwarded batch returns to its position in the queue, so that a later batch from the same member cannot
    // overtake it. If the epoch has ended, it is dropped instead, and the member that forwarded it proposes it again.
    else if (reason !== "stale epoch" && reason !== "not leader") {
      const later = this.#forwarded.findIndex(({ order }) => order > submitted.order);
      this.#forwarded.splice(later < 0 ? this.#forwarded.length : later, 0, submitted);
    }
  }

  /** Returns true if this member proposed the batch since it last started. */
  isOwn({ proposer, boot }: BatchId): boolean {
    return proposer === this.#self && boot === this.#boot;
  }

  applied(batchId: BatchId, results: readonly CommandResult[]): void {
    this.#ports.admission()?.applied();
    if (this.isOwn(batchId)) this.#proposals.applied(batchId.sequence, results);
  }

  epochApplied(epoch: number): void {
    this.#proposals.epochApplied(epoch);
    const hasWaiting = this.#proposals.hasWaiting || this.#forwarded.length > 0;
    if ((this.#waitsForMemory && hasWaiting) || this.#held.length > 0) this.#ports.wake();
  }

  outcomeLost(revision: number): void {
    this.#proposals.outcomeLost(revision);
  }

  statusChanged({ role }: Status): void {
    this.#notBefore = 0;
    if (role === "leader") return;
    this.#forwarded = [];
    this.#held = [];
    this.#delay.reset();
  }

  /** Called when the connection to `peer` is replaced. Batches sent on the old connection are resent in order. */
  linkReplaced(peer: MemberId): void {
    this.#proposals.linkReplaced(peer);
    this.#hint.linkReplaced();
  }

  /**
   * Drops forwarded batches and fails local commands that are past their deadline. Returns the number of failed
   * commands.
   */
  expire(now: number, hasLeader: boolean, revision: number): number {
    while ((this.#forwarded[0]?.deadline ?? now) < now) this.#forwarded.shift();
    return this.#proposals.expire(now, hasLeader, revision);
  }

  /** Fails all pending commands. See `Proposals.stop`. */
  stop(revision: number, unsent?: QuorateError, inFlight?: QuorateError): void {
    this.#delay.reset();
    this.#proposals.stop(revision, unsent, inFlight);
  }

  /** Counts the waiting commands, but stops at a full round, because an overloaded member has thousands. */
  #backlog(): Backlog {
    const backlog = { commands: 0, bytes: 0 };
    for (const { forwarded } of this.#forwarded) {
      if (isFullRound(backlog)) break;
      backlog.commands += commandCount(forwarded.batch);
      backlog.bytes += forwarded.batch.length;
    }
    for (const { command } of this.#proposals.waiting) {
      if (isFullRound(backlog)) break;
      backlog.commands += 1;
      backlog.bytes += command.length;
    }
    return backlog;
  }

  #propose(epoch: number, data: Uint8Array, submitted: SubmittedBatch): void {
    // Every other write waits behind a held batch, and must still have the time to commit.
    this.#held.push({ epoch, data, submitted, deadline: this.#clock.now() + this.#timeoutMs / 2 });
    if (this.#held.length === 1) this.#submitHeld();
  }

  /** Passes the held batches to the engine in order, until one has to wait. */
  #submitHeld(): void {
    for (let held = this.#held[0]; held !== undefined; held = this.#held[0]) {
      const { epoch, data, submitted, deadline } = held;
      const id = this.#ports.nextId();
      const admission = this.#ports.admission()?.admit(id, data, this.#clock.now() < deadline);
      if (admission?.type === "wait") return;
      if (admission?.type === "compact") {
        const command = clusterCommand({ type: "compact", revision: admission.revision });
        this.#submitted.set(id, { type: "own", sequence: UNTRACKED_SEQUENCE });
        this.#ports.step({
          type: "propose",
          id,
          epoch,
          data: encodeBatch(this.#batchId(UNTRACKED_SEQUENCE), [command]),
        });
        return;
      }
      this.#held.shift();
      this.#submitted.set(id, submitted);
      this.#ports.step({ type: "propose", id, epoch, data: admission?.batch ?? data });
    }
  }

  #batchId(sequence: number): BatchId {
    return { proposer: this.#self, boot: this.#boot, sequence };
  }
}
