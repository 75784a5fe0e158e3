/**
 * Runs the step loop of Raft, Paxos and Zab: dispatches each input, checks the invariants, and collects the effects. It
 * implements the contract in ../engine.ts. Elections and replication come from a `Protocol`.
 */

import type { MemberId } from "../../../environment.ts";
import { GrpcStatus, InvariantViolation, QuorateError, unreachable } from "../../../errors.ts";
import { DecodeError } from "../bytes.ts";
import {
  type Effects,
  type Engine,
  type Entry,
  EntryKind,
  type Input,
  type SnapshotMeta,
  type Status,
} from "../engine.ts";
import type { MembershipChange } from "../membership.ts";
import { entryOverheadBytes } from "./entry-log.ts";
import { formatId } from "./format-id.ts";
import type { BasePreviousState } from "./invariants.ts";
import { onCompact, onTrim } from "./log-updates.ts";
import { onPeerWaiting, onWatchers } from "./pacing.ts";
import { recordTraffic } from "./peer-health.ts";
import { expireForwardedReads, forwardReads, onRead } from "./reads.ts";
import { type ValidChange, validateChange } from "./reconfiguration.ts";
import { type BaseLeadership, type EngineState, isOnlyVoter, leaderHint } from "./state.ts";
import { EngineStatus } from "./status.ts";
import { StatusTracker } from "./status-tracker.ts";
import { onAbandoned, onTransfer } from "./transfer.ts";

/**
 * Number of recently applied entries that `log.pack` does not yet move to the log's memory arena, because they may not
 * have been sent to slower peers yet.
 */
const UNPACKED_ENTRIES = 8;
/** The value of `EngineState.timeoutFactor` during CPU starvation. */
const STARVED_TIMEOUT_FACTOR = 3;

/** The functions that a protocol supplies, over its state `S`, its leader state `L` and its pre-step state `B`. */
export interface Protocol<S, L, B> {
  onMessage(s: S, from: MemberId, bytes: Uint8Array): void;
  /** Called when `s.writes.durable` has advanced. */
  onDurable(s: S): void;
  /** Called after entries were dropped from memory. The peers drop theirs at about the same index. */
  onTrimmed?(s: S): void;
  onSnapshotReceived(s: S, from: MemberId, snapshot: SnapshotMeta): void;
  onSnapshotSent(s: S, to: MemberId, index: number, ok: boolean): void;
  onLinkLost(s: S, peer: MemberId): void;
  onLinkUp(s: S, peer: MemberId): void;
  /** Handles the `frameProgress` input while `s.leadership` is null. */
  onFrameProgress(s: S, peer: MemberId, direction: "in" | "out"): void;
  /** Schedules an election in about `delayMs`, because `s.silence` suspects the leader. */
  onLeaderSuspected(s: S, delayMs: number): void;

  /** Handles a tick while `s.leadership` is null. */
  tickElection(s: S): void;
  tickLeader(s: S, leadership: L): void;
  /** Called instead of a tick that is so late that the process was probably paused. */
  onResume(s: S): void;
  resign(s: S, leadership: L, reason: string): void;

  /** Assigns the next index to an entry of the leader's epoch. */
  propose(s: S, leadership: L, kind: EntryKind, data: Uint8Array): Entry;
  proposeMembership(s: S, leadership: L, change: ValidChange, context: Uint8Array): Entry;

  /** Runs after every input, followed by the two invariant checks. */
  afterStep(s: S, commitBefore: number): void;
  /** Checks the invariants of one state. */
  checkBasic(s: S): void;
  /** Checks the invariants that relate the states before and after a step. */
  checkChange(previous: B, s: S): void;

  /**
   * `effects()` calls this on a non-leader, and `sendAsLeader` on a leader. Messages are sent from `effects()` instead
   * of from each step, so that a batch of steps can share them.
   */
  sendAcknowledgement(s: S): void;
  sendAsLeader(s: S, leadership: L): void;
  /** Returns the value of `Effects.wakeAt`. */
  wakeTime(s: S): number | null;
}

const NO_ENTRIES: readonly Entry[] = [];

/** Runs a state's constructor, and reports stored state that cannot be decoded as `CORRUPT`. */
export function restoreState<S>(create: () => S): S {
  try {
    return create();
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    const message = `the stored engine state cannot be read: ${error.message}`;
    throw new QuorateError("CORRUPT", GrpcStatus.dataLoss, message, { cause: error });
  }
}

export class BaseEngine<S extends EngineState<L>, L extends BaseLeadership, B extends BasePreviousState>
  implements Engine
{
  readonly #protocol: Protocol<S, L, B>;
  readonly #state: S;
  readonly #previous: B;
  readonly #statusTracker = new StatusTracker();
  #status: EngineStatus | null = null;
  #savedCommit = 0;

  constructor(protocol: Protocol<S, L, B>, state: S, previous: B) {
    this.#protocol = protocol;
    this.#state = state;
    this.#previous = previous;
    protocol.checkBasic(state);
    this.#statusTracker.changed(state);
  }

  step(input: Input, now: number): void {
    const s = this.#state;
    if (now < s.now) throw new InvariantViolation(`the clock moved backwards from ${s.now} to ${now}`);
    s.now = now;
    this.#status = null;
    this.#previous.capture(s);
    this.#dispatch(input);
    this.#protocol.afterStep(s, this.#previous.commit);
    this.#protocol.checkBasic(s);
    this.#protocol.checkChange(this.#previous, s);
  }

  effects(): Effects {
    const s = this.#state;
    if (s.leadership === null) {
      forwardReads(s);
      this.#protocol.sendAcknowledgement(s);
    } else {
      this.#protocol.sendAsLeader(s, s.leadership);
    }
    if (s.options.savesCommit === true && s.commit > this.#savedCommit && s.writes.hasPendingChanges(s.log)) {
      this.#savedCommit = s.commit;
      s.saveState();
    }
    const write = s.writes.issue(s.log, () => s.encodeState(), s.now);
    const committed = s.commit > s.emitted ? emitCommitted(s) : NO_ENTRIES;
    this.#status = null;
    return s.out.take({
      write,
      committed,
      statusChanged: this.#statusTracker.changed(s),
      wakeAt: this.#protocol.wakeTime(s),
    });
  }

  /** The current status. Valid only until the next step. */
  get status(): Status {
    this.#status ??= new EngineStatus(this.#state);
    return this.#status;
  }

  entryAt(index: number): Entry | null {
    return this.#state.log.at(index);
  }

  #dispatch(input: Input): void {
    const s = this.#state;
    const protocol = this.#protocol;
    switch (input.type) {
      case "tick":
        s.timeoutFactor = input.starved === true ? STARVED_TIMEOUT_FACTOR : 1;
        return this.#onTick(input.sleptMs ?? 0);
      case "message":
        s.silence.recordPeer(input.from, s.now);
        return protocol.onMessage(s, input.from, input.bytes);
      case "propose":
        return this.#onPropose(input.id, input.epoch, input.data);
      case "reconfigure":
        return this.#onReconfigure(input.id, input.change, input.context);
      case "read":
        return onRead(s, input.id);
      case "frameProgress":
        if (s.leadership !== null) return recordTraffic(s, input.peer);
        return protocol.onFrameProgress(s, input.peer, input.direction);
      case "peerWaiting":
        recordTraffic(s, input.peer);
        return onPeerWaiting(s, input.peer, s.log.lastIndex);
      case "watchers":
        return onWatchers(s, input.peer, input.present);
      case "silenceLimit":
        return s.silence.setLimit(input);
      case "abandoned":
        return onAbandoned(s, input.peer);
      case "transfer":
        return onTransfer(s, input.id, input.to);
      case "durable":
        if (s.writes.complete(input.write)) protocol.onDurable(s);
        return;
      case "applied":
        if (input.index > s.emitted)
          throw new InvariantViolation(`applied index ${input.index} exceeds the emitted index ${s.emitted}`);
        s.applied = Math.max(s.applied, input.index);
        s.log.pack(Math.min(s.applied, s.writes.durableIndex) - UNPACKED_ENTRIES);
        return;
      case "compact":
        return onCompact(s, input.snapshot, input.upTo);
      case "trim":
        if (onTrim(s, input.upTo)) protocol.onTrimmed?.(s);
        return;
      case "snapshotReceived":
        return protocol.onSnapshotReceived(s, input.from, input.snapshot);
      case "snapshotSent":
        return protocol.onSnapshotSent(s, input.to, input.index, input.ok);
      case "linkLost":
        return protocol.onLinkLost(s, input.peer);
      case "linkUp":
        return protocol.onLinkUp(s, input.peer);
      default:
        return unreachable(input, "input");
    }
  }

  #onTick(sleptMs: number): void {
    const s = this.#state;
    const elapsedMs = s.now - s.lastTickAt;
    s.lastTickAt = s.now;
    if (s.timeoutFactor > 1) {
      const waitedMs = Math.min(elapsedMs, s.now - s.silence.heardAt, s.options.electionTimeoutMs);
      s.electionDeadline += waitedMs * (1 - 1 / s.timeoutFactor);
    }
    if (s.silence.tick(s.leader, s.epoch, s.now, elapsedMs, sleptMs)) this.#onLeaderSuspected();
    // After a pause, messages may be waiting to be delivered, so skip the timeout checks. Never skip them twice in a
    // row: on a machine where every tick is late, they would never run.
    s.paused = elapsedMs > s.options.electionTimeoutMs / 2 && !s.paused;
    if (s.paused) return this.#protocol.onResume(s);
    this.#checkDisk();
    expireForwardedReads(s);
    if (s.leadership === null) this.#protocol.tickElection(s);
    else this.#protocol.tickLeader(s, s.leadership);
  }

  #onLeaderSuspected(): void {
    const s = this.#state;
    const timeoutMs = Math.round(s.silence.timeoutMs);
    s.notice("info", `the leader ${formatId(s.leader)} has been silent for ${timeoutMs} ms`, { timeoutMs });
    // The delay lets the other followers reach their own next tick, and suspect the leader too.
    this.#protocol.onLeaderSuspected(s, s.options.heartbeatIntervalMs / 5);
  }

  /**
   * Detects a stalled disk. A member with a stalled disk does not campaign. If it is the leader, it steps down, unless
   * it is the only voter.
   */
  #checkDisk(): void {
    const s = this.#state;
    const oldest = s.writes.oldestIssuedAt;
    const age = oldest === null ? 0 : s.now - oldest;
    const limit = s.timeoutFactor * s.options.diskStallMs;
    if (!s.diskStalled && age > limit) {
      s.diskStalled = true;
      const subject = s.timeoutFactor > 1 ? "this member is starved of CPU, and" : "the disk";
      const reason = s.timeoutFactor > 1 ? "it is starved of CPU" : "its disk is stalled";
      s.notice("warn", `${subject} has not finished a write for ${Math.round(age)} ms (limit ${limit})`, {
        ageMs: age,
      });
      if (s.leadership !== null && !isOnlyVoter(s)) this.#protocol.resign(s, s.leadership, reason);
    } else if (s.diskStalled && age <= limit / 2) {
      s.diskStalled = false;
      s.notice("info", "the disk has recovered", {});
    }
  }

  /**
   * Returns the leader state if this member can append an entry in `epoch`. Otherwise refuses request `id` and returns
   * null.
   */
  #leadershipOrRefuse(id: number, epoch: number): L | null {
    const s = this.#state;
    const { activeLeadership: leadership, out } = s;
    if (leadership === null) {
      out.refuse(id, "not leader", leaderHint(s));
    } else if (epoch !== s.epoch) {
      out.refuse(id, "stale epoch", `proposed for epoch ${epoch}, but this member leads epoch ${s.epoch}`);
    } else if (leadership.transfer !== null) {
      out.refuse(
        id,
        "transferring leadership",
        `leadership is being transferred to ${formatId(leadership.transfer.to)}`,
      );
    } else if (s.diskStalled) {
      out.refuse(id, "disk stalled", "this member's disk is not responding");
    } else {
      return leadership;
    }
    return null;
  }

  #onPropose(id: number, epoch: number, data: Uint8Array): void {
    const s = this.#state;
    const leadership = this.#leadershipOrRefuse(id, epoch);
    if (leadership === null) return;
    const { maxUncommittedBytes } = s.options;
    if (
      leadership.uncommittedBytes > 0 &&
      leadership.uncommittedBytes + data.length + entryOverheadBytes > maxUncommittedBytes
    ) {
      const detail = `${leadership.uncommittedBytes} bytes are uncommitted, the limit is ${maxUncommittedBytes}`;
      return s.out.refuse(id, "too many uncommitted bytes", detail);
    }
    const entry = this.#protocol.propose(s, leadership, EntryKind.command, data);
    s.out.accepted.push({ id, epoch: entry.epoch, index: entry.index });
  }

  #onReconfigure(id: number, change: MembershipChange, context: Uint8Array): void {
    const s = this.#state;
    const leadership = this.#leadershipOrRefuse(id, s.epoch);
    if (leadership === null) return;
    const valid = validateChange(s, leadership, id, change);
    if (valid === null) return;
    const entry = this.#protocol.proposeMembership(s, leadership, valid, context);
    s.out.accepted.push({ id, epoch: entry.epoch, index: entry.index });
  }
}

function emitCommitted(s: EngineState): readonly Entry[] {
  const upTo = s.maxEmittableIndex;
  if (upTo <= s.emitted) return NO_ENTRIES;
  const entries = s.log.slice(s.emitted + 1, upTo);
  s.emitted = upTo;
  return entries;
}
