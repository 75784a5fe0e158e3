/**
 * Commands that wait for their result, from the call to the answer.
 *
 *     waiting ──(turn: leader known)──▶ in flight in epoch e ──(applied here)──▶ answered
 *        ▲                                   │
 *        └──── certainly without effect ◀────┘
 *
 * A batch is bound to the epoch it was proposed in: only the leader of that epoch may put it into the log. Once an entry
 * of a later epoch is applied here, no entry of the older epoch can follow, so a batch of it that has not been applied
 * never will be: it goes back to `waiting` and is proposed anew. A change of leader is therefore invisible to callers,
 * and nothing is ever applied twice.
 *
 * Forwarded batches are sent again when the link to the same leader comes back; the leader of an epoch takes a member's
 * batches in order of their sequence and ignores what it has seen (`Forwards`).
 */
import type { MemberId } from "../../environment.ts";
import { InvariantViolation } from "../../errors.ts";
import { PendingMap } from "../../shared/collections/pending-map.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { CommandResult } from "../state-machine/keyspace.ts";
import { MAX_BATCH_BYTES, sizeInBatch } from "./batch.ts";
import type { ProposeOptions } from "./interface.ts";

export interface PendingCommand {
  readonly command: Uint8Array;
  readonly done: (result: CommandResult) => void;
  /** Monotonic milliseconds. */
  readonly deadline: number;
  /** Only good in this epoch; null: in any. */
  readonly onlyInEpoch: number | null;
  /** As in `ProposeOptions`; null: nobody asks. */
  readonly late: ((result: CommandResult) => void) | null;
  /** Of the call: what goes back to waiting keeps its place. */
  readonly order: number;
  isCompleted: boolean;
}

export interface InFlightBatch {
  readonly sequence: number;
  readonly epoch: number;
  readonly commands: readonly PendingCommand[];
  /** As proposed; kept while it may have to be sent to the leader again. */
  readonly bytes: Uint8Array;
  /** The member it was handed to: the leader over the link, or oneself; 0n: nobody yet. */
  sentTo: MemberId;
}

export interface ProposalLimits {
  /** Commands waiting or in flight; more are answered `too many requests`. */
  readonly maxCommands: number;
  readonly maxBytes: number;
}

export class Proposals {
  #waiting: PendingCommand[] = [];
  #inFlight = new PendingMap<InFlightBatch>();
  /** Those of them that are to be sent, in order; some may be over by now. */
  #unsent: InFlightBatch[] = [];
  #count = 0;
  #bytes = 0;
  #nextSequence = 1;
  #nextOrder = 0;
  #nextDeadline = Number.POSITIVE_INFINITY;
  /** Of the last entry that was applied. */
  #epochApplied = 0;
  readonly #limits: ProposalLimits;

  constructor(limits: ProposalLimits) {
    this.#limits = limits;
  }

  get count(): number {
    return this.#count;
  }

  get hasWaiting(): boolean {
    return this.#waiting.length > 0;
  }

  get hasInFlight(): boolean {
    return this.#inFlight.size > 0;
  }

  /** False: there are too many already. */
  add(
    command: Uint8Array,
    done: (result: CommandResult) => void,
    deadline: number,
    { onlyInEpoch, late }: ProposeOptions = {},
  ): boolean {
    const isFull = this.#count >= this.#limits.maxCommands || this.#bytes + command.length > this.#limits.maxBytes;
    // The leader's own commands, compaction and lease expiry, free memory and must get through an overload.
    if (isFull && onlyInEpoch === undefined) return false;
    const order = this.#nextOrder++;
    this.#waiting.push({
      command,
      done,
      deadline,
      onlyInEpoch: onlyInEpoch ?? null,
      late: late ?? null,
      order,
      isCompleted: false,
    });
    this.#count++;
    this.#bytes += command.length;
    if (deadline < this.#nextDeadline) this.#nextDeadline = deadline;
    return true;
  }

  /** Refuses what waits and was meant for another epoch only: a leader's orders end with its leadership. */
  refuseOutdated(epoch: number, revision: number): void {
    if (this.#waiting.length === 0) return;
    const isOutdated = ({ onlyInEpoch }: PendingCommand): boolean => onlyInEpoch !== null && onlyInEpoch !== epoch;
    const outdated = this.#waiting.filter(isOutdated);
    if (outdated.length === 0) return;
    this.#waiting = this.#waiting.filter((pending) => !isOutdated(pending));
    for (const pending of outdated)
      this.#complete(pending, { type: "error", revision, error: etcdErrors.leaderChanged() });
  }

  /** Takes the next commands that fit into one batch; null if none wait. `encode` names and frames them. */
  takeBatch(
    epoch: number,
    encode: (sequence: number, commands: readonly Uint8Array[]) => Uint8Array,
  ): InFlightBatch | null {
    if (this.#waiting.length === 0) return null;
    if (epoch < this.#epochApplied)
      throw new InvariantViolation(
        `cannot create a batch in epoch ${epoch} after applying an entry of epoch ${this.#epochApplied}`,
      );
    let size = 0;
    let count = 0;
    for (const pending of this.#waiting) {
      size += sizeInBatch(pending.command);
      if (count > 0 && size > MAX_BATCH_BYTES) break;
      count++;
    }
    const commands = count === this.#waiting.length ? this.#waiting : this.#waiting.slice(0, count);
    this.#waiting = count === this.#waiting.length ? [] : this.#waiting.slice(count);
    const sequence = this.#nextSequence++;
    const bytes = encode(
      sequence,
      commands.map((pending) => pending.command),
    );
    const batch = { sequence, epoch, commands, bytes, sentTo: 0n };
    this.#inFlight.set(sequence, batch);
    this.#unsent.push(batch);
    return batch;
  }

  /**
   * Hands the batches of `epoch` that are not sent yet to `send`, in order, until one is not taken: a later one must
   * never overtake it, or the leader would take it for old.
   */
  sendUnsent(epoch: number, to: MemberId, send: (batch: InFlightBatch) => boolean): void {
    if (this.#unsent.length === 0) return;
    let isSent = true;
    this.#unsent = this.#unsent.filter((batch) => {
      if (!this.#inFlight.has(batch.sequence)) return false;
      if (!isSent || batch.epoch !== epoch) return true;
      isSent = send(batch);
      if (isSent) batch.sentTo = to;
      return !isSent;
    });
  }

  /** The link to a member was replaced: what was sent to it on the old one may not have arrived. */
  linkReplaced(peer: MemberId): void {
    for (const batch of this.#inFlight.values()) if (batch.sentTo === peer) batch.sentTo = 0n;
    this.#unsent = [...this.#inFlight.values()].filter(({ sentTo }) => sentTo === 0n);
  }

  /** The batch was applied: `results` belong to its commands, in order. */
  applied(sequence: number, results: readonly CommandResult[]): void {
    const batch = this.#inFlight.get(sequence);
    if (batch === undefined) return;
    this.#inFlight.delete(sequence);
    batch.commands.forEach((pending, index) => {
      const result = results[index];
      if (result === undefined) return;
      if (pending.isCompleted) pending.late?.(result);
      else this.#complete(pending, result);
    });
  }

  /** The batch certainly has no effect and never will: its commands wait again, before all others. */
  requeue(sequence: number): void {
    const batch = this.#inFlight.get(sequence);
    if (batch !== undefined) this.#requeue([batch]);
  }

  /** An entry of `epoch` was applied: batches of older epochs can no longer be. */
  epochApplied(epoch: number): void {
    // Looked at once an epoch, not with each entry: what is taken later is of this epoch at least.
    if (epoch <= this.#epochApplied) return;
    this.#epochApplied = epoch;
    const outdated: InFlightBatch[] = [];
    for (const batch of this.#inFlight.values()) if (batch.epoch < epoch) outdated.push(batch);
    if (outdated.length > 0) this.#requeue(outdated);
  }

  /** All at once: there may be thousands, and each would move all that wait. */
  #requeue(batches: readonly InFlightBatch[]): void {
    for (const { sequence } of batches) this.#inFlight.delete(sequence);
    const requeued = batches.flatMap(({ commands }) => commands.filter((pending) => !pending.isCompleted));
    if (requeued.length > 0) this.#waiting = [...requeued, ...this.#waiting].sort((a, b) => a.order - b.order);
  }

  /** The state was replaced by a snapshot, which may or may not contain what is in flight. */
  outcomeLost(revision: number): void {
    for (const batch of this.#inFlight.values()) {
      for (const pending of batch.commands) {
        this.#complete(pending, { type: "error", revision, error: etcdErrors.timeoutDueToLeaderFail() });
      }
    }
    this.#inFlight.clear();
  }

  /**
   * Answers what is overdue, and returns how many commands that were. Those that were never sent had no effect; those in
   * flight may still be applied.
   */
  expire(now: number, hasLeader: boolean, revision: number): number {
    if (now < this.#nextDeadline) return 0;
    let count = 0;
    let next = Number.POSITIVE_INFINITY;
    const checkOverdue = (pending: PendingCommand): boolean => {
      if (pending.isCompleted) return false;
      if (pending.deadline <= now) {
        count++;
        return true;
      }
      next = Math.min(next, pending.deadline);
      return false;
    };
    const expired: PendingCommand[] = [];
    const remaining: PendingCommand[] = [];
    for (const pending of this.#waiting) (checkOverdue(pending) ? expired : remaining).push(pending);
    this.#waiting = remaining;
    // An overload expires thousands at once, and a stack trace for each would delay heartbeats.
    const timeout = etcdErrors.timeout();
    const error = hasLeader ? timeout : etcdErrors.noLeader();
    for (const pending of expired) this.#complete(pending, { type: "error", revision, error });
    for (const batch of this.#inFlight.values()) {
      for (const pending of batch.commands) {
        if (checkOverdue(pending)) this.#complete(pending, { type: "error", revision, error: timeout });
      }
      // Nobody waits for it any more: it need not be sent, nor sent again. Its result, if it comes, is not missed.
      if (batch.commands.every(({ isCompleted, late }) => isCompleted && late === null))
        this.#inFlight.delete(batch.sequence);
    }
    this.#nextDeadline = next;
    return count;
  }

  /** The replica stops. Commands that were never sent had no effect; those in flight may be committed by others yet. */
  stop(revision: number): void {
    const waiting = this.#waiting;
    const sent = [...this.#inFlight.values()].flatMap((batch) => batch.commands);
    this.#waiting = [];
    this.#inFlight.clear();
    for (const pending of waiting) {
      this.#complete(pending, { type: "error", revision, error: etcdErrors.serverStopped() });
    }
    for (const pending of sent) this.#complete(pending, { type: "error", revision, error: etcdErrors.timeout() });
  }

  #complete(pending: PendingCommand, result: CommandResult): void {
    if (pending.isCompleted) return;
    pending.isCompleted = true;
    this.#count--;
    this.#bytes -= pending.command.length;
    pending.done(result);
  }
}

/**
 * The leader's side of forwarding: which batches of other members it has already put into the log in this epoch.
 */
export class ForwardDeduplicator {
  #epoch = 0;
  readonly #last = new Map<bigint, { boot: number; sequence: number }>();

  /** True once for each batch of the leader's own epoch, in the order of its sequence. */
  accept(leaderEpoch: number, from: bigint, boot: number, sequence: number): boolean {
    if (leaderEpoch !== this.#epoch) {
      this.#epoch = leaderEpoch;
      this.#last.clear();
    }
    const last = this.#last.get(from);
    if (last !== undefined && last.boot === boot && sequence <= last.sequence) return false;
    this.#last.set(from, { boot, sequence });
    return true;
  }
}
