/**
 * The leader's per-peer replication state, common to all protocols. The state transitions are in each protocol's
 * progress.ts.
 */

import type { MemberId } from "../../../environment.ts";
import { RoundTrip } from "./round-trip.ts";

/** The number of full-size messages that a peer is sent in one burst (see `burstLimit`). */
const BURST_MESSAGES = 4;

/** A message of this size is not repeated merely because its response is late: copies would congest a slow link. */
export const LARGE_MESSAGE_BYTES = 4096;

/** The conditions under which a peer that may have lost acknowledged entries is trusted again. */
export interface Recovery {
  /** The first heartbeat round after the peer reported the possible loss. A quorum without the peer must confirm it. */
  readonly heartbeatRound: number;
  /**
   * The leader's last index when it learned that the peer may have lost entries. That index must be committed without
   * the peer, and the peer must hold it.
   */
  readonly index: number;
}

/** A message that is sent but not acknowledged. */
export interface Inflight {
  readonly lastIndex: number;
  readonly bytes: number;
}

export interface ProgressOptions {
  readonly learner: boolean;
  /** The first index to send. Default: 1. */
  readonly next?: number;
  readonly now: number;
  /** The size of the flow control window in messages. `maxBytes` is its size in bytes. */
  readonly maxMessages: number;
  readonly maxBytes: number;
}

export abstract class BaseProgress<M extends Inflight = Inflight> {
  readonly id: MemberId;
  learner: boolean;
  abstract state: "idle" | "probe" | "replicate" | "snapshot";
  /** Highest index that the peer's current incarnation has acknowledged as durable. Invariant: match < next. */
  match = 0;
  /** The next index to send. */
  next: number;
  /** In the snapshot state, the lowest index that the snapshot in flight can have. */
  snapshotIndex = 0;
  /** The commit index last sent. */
  sentCommit = 0;
  /** The highest index that a proposal or a read of this peer waits for. */
  awaitedIndex = 0;
  /** Whether the peer has clients that wait for every commit. Assumed until the peer reports otherwise. */
  hasWatchers = true;
  /** Set while entries or the commit index are deferred. */
  deferral: Deferral | null = null;
  readonly roundTrip: RoundTrip = new RoundTrip();
  /**
   * Until this time, a peer with watchers is sent each new commit index immediately, because it recently forwarded a
   * proposal or a read.
   */
  eagerUntil: number = Number.NEGATIVE_INFINITY;
  /** Time of the peer's last response, in ms. Initially the time at which this record was created. */
  lastResponseAt: number;
  /** When data that can delay the peer's responses last arrived, in either direction. Used only by check-quorum. */
  lastTrafficAt: number = Number.NEGATIVE_INFINITY;
  /** The peer's incarnation, or 0 if not known yet. */
  incarnation = 0;
  /** The replication session number. Responses echo it, so that stale ones can be recognized. */
  session = 1;
  /** Highest index acknowledged by an earlier incarnation, which an intact disk would still hold. */
  matchBeforeRestart = 0;
  /** True while the restarted peer is known to lack entries up to `matchBeforeRestart`. */
  lostData = false;
  /** True while the peer reports that it may have lost acknowledged entries. It then counts toward no quorum. */
  untrusted = false;
  /** True while the peer reports that its disk is stalled. */
  stalled = false;
  /** What must happen before the untrusted peer is trusted again, or null if it is trusted. */
  recovery: Recovery | null = null;
  /** The latest heartbeat round that the peer responded to. */
  heartbeatRound = 0;
  /** End of the peer's lease promise on the leader's clock, with no margin for drift. */
  leaseExpiresAt: number = Number.NEGATIVE_INFINITY;
  /** The time since which the peer has kept up with the log, or Infinity if it lags. */
  caughtUpSince: number = Number.POSITIVE_INFINITY;
  /** The peer's lag at `caughtUpSince`, in heartbeats. */
  acceptedLag = 0;
  /**
   * Set for a removed member: the index of its removal entry, which the leader still replicates to it, and the deadline
   * for doing so.
   */
  removal: { readonly index: number; readonly deadline: number } | null = null;

  readonly #maxMessages: number;
  readonly #maxBytes: number;
  /** The unacknowledged messages, oldest first. */
  #inflight: M[] = [];
  #inflightBytes = 0;

  constructor(id: MemberId, options: ProgressOptions) {
    this.id = id;
    this.learner = options.learner;
    this.next = options.next ?? 1;
    this.lastResponseAt = options.now;
    this.#maxMessages = options.maxMessages;
    this.#maxBytes = options.maxBytes;
  }

  get inflightMessages(): number {
    return this.#inflight.length;
  }

  get inflightBytes(): number {
    return this.#inflightBytes;
  }

  /** Whether the flow control window is full. The message that fills it may exceed the byte limit. */
  get windowFull(): boolean {
    return this.#inflight.length >= this.#maxMessages || this.#inflightBytes >= this.#maxBytes;
  }

  /**
   * Returns the value of `inflightBytes` at which the leader stops sending until the engine's next input. Checksumming
   * and writing a whole window for a peer that is catching up would block the event loop.
   */
  burstLimit(maxMessageBytes: number): number {
    return this.#inflightBytes + BURST_MESSAGES * maxMessageBytes;
  }

  /** Whether the peer's current incarnation is known to follow this leader. */
  get isFollowing(): boolean {
    return this.incarnation !== 0;
  }

  /** Records that everything up to `index` is durable on the peer. Returns whether `match` advanced. */
  recordAck(index: number): boolean {
    let ackedCount = 0;
    while (ackedCount < this.#inflight.length) {
      const message = this.#inflight[ackedCount] as M;
      if (message.lastIndex > index) break;
      this.#inflightBytes -= message.bytes;
      ackedCount++;
    }
    if (ackedCount > 0) this.#inflight.splice(0, ackedCount);
    const advanced = index > this.match;
    if (advanced) this.match = index;
    this.next = Math.max(this.next, index + 1);
    return advanced;
  }

  /** Discards what the peer acknowledged before it restarted: its disk may have been wiped or rolled back. */
  resetAfterRestart(): void {
    this.matchBeforeRestart = Math.max(this.matchBeforeRestart, this.match);
    this.match = 0;
    this.incarnation = 0;
    this.recovery = null;
    this.untrusted = false;
    this.leaseExpiresAt = Number.NEGATIVE_INFINITY;
    this.sentCommit = 0;
  }

  protected get oldestInflight(): M | undefined {
    return this.#inflight[0];
  }

  protected addInflight(message: M): void {
    this.next = message.lastIndex + 1;
    this.#inflight.push(message);
    this.#inflightBytes += message.bytes;
  }

  protected clearWindow(): void {
    this.#inflight = [];
    this.#inflightBytes = 0;
  }
}

/** When the messages that are withheld from a peer must be sent (`pacing.ts`). */
export interface Deferral {
  readonly dueAt: number;
  /** The latest time to which `dueAt` may be moved. */
  readonly deadline: number;
  /** The sum of the last index and the commit index when `dueAt` was set. It grows whenever either does. */
  readonly progress: number;
}
