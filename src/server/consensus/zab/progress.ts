/**
 * The replication state and flow control that a leader or prospective leader keeps for one peer.
 *
 *     idle ──▶ replicate                    ACKEPOCH received, and the peer is known to have the base entry
 *     idle ──▶ probe                        ACKEPOCH received, but the peer may lack the base entry
 *     probe ──▶ replicate                   the peer confirmed the base entry
 *     probe, replicate ──▶ new session      the peer reported a gap or lacks the base entry; continues as from idle
 *     idle, probe, replicate ──▶ snapshot   the entries that the peer needs are compacted
 *     probe, replicate ──▶ idle             the link was lost, the peer restarted, or it needs a snapshot but is silent
 *     snapshot ──▶ idle                     the transfer ended or failed, or the peer restarted
 *
 * In idle, the leader sends LEADERINFO until the peer acknowledges the epoch. In probe, it sends one message to check
 * that the peer has the base entry. In replicate, it pipelines messages, limited by count and bytes. In snapshot, it
 * sends no entries.
 *
 * A session is one synchronisation and the stream of proposals that follows it. Its messages are numbered, so that the
 * peer can detect a gap. The base entry is the log entry after which the session's stream starts.
 */

import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { BaseProgress, type Inflight, type ProgressOptions } from "../common/progress.ts";
import type { Position } from "../engine.ts";

export type ProgressState = "idle" | "probe" | "replicate" | "snapshot";

interface NumberedInflight extends Inflight {
  /** The message's sequence number within the session. */
  readonly counter: number;
}

interface SessionOptions extends ProgressOptions {
  /**
   * Allocates a session number. Numbers increase throughout the leadership, even for a peer that is removed and added
   * again.
   */
  readonly newSession: () => number;
}

export class Progress extends BaseProgress<NumberedInflight> {
  state: ProgressState = "idle";
  /** The sequence number of the session's next message. */
  counter = 0;
  /** During discovery, the last entry that the peer reported in ACKEPOCH. Otherwise null. */
  reportedLast: Position | null = null;
  /**
   * The last index of the history that the peer must adopt. The message that reaches it carries NEWLEADER. Null if
   * NEWLEADER has been sent in this session or is not needed.
   */
  newLeaderIndex: number | null = null;
  /**
   * True once the peer's current incarnation has acknowledged NEWLEADER. Only then do its acknowledgements count
   * towards commits.
   */
  synced = false;

  readonly #newSession: () => number;
  /** The value of `counter` at the last periodic heartbeat. */
  #counterAtHeartbeat = 0;

  constructor(id: MemberId, options: SessionOptions) {
    super(id, options);
    this.#newSession = options.newSession;
    this.session = options.newSession();
  }

  /** True if the peer has an active session in which proposals can be sent. */
  get isStreaming(): boolean {
    return this.state === "replicate" || this.state === "probe";
  }

  override get isFollowing(): boolean {
    return this.synced;
  }

  get canSend(): boolean {
    if (this.state === "probe") return this.inflightMessages === 0;
    return this.state === "replicate" && !this.windowFull;
  }

  /**
   * Records a sent message whose entries end at `lastIndex`. For an empty message, `lastIndex` is its previous index.
   */
  sent(lastIndex: number, bytes: number): void {
    assert(this.isStreaming, `sent a proposal to member ${this.id.toString(16)} outside of a session`);
    this.addInflight({ counter: this.counter, lastIndex, bytes });
    this.counter++;
  }

  override recordAck(index: number): boolean {
    if (this.state === "probe") this.state = "replicate";
    return super.recordAck(index);
  }

  /**
   * Called at each periodic heartbeat. If a message sent before the previous heartbeat is still unacknowledged, or
   * NEWLEADER has been sent but not acknowledged, returns the number of messages sent before that heartbeat. Otherwise
   * returns 0.
   */
  checkOverdue(): number {
    const previousCounter = this.#counterAtHeartbeat;
    this.#counterAtHeartbeat = this.counter;
    if (!this.isStreaming) return 0;
    const oldest = this.oldestInflight;
    const hasUnacknowledged = oldest !== undefined && oldest.counter < previousCounter;
    // Check NEWLEADER separately. An earlier acknowledgement of the same index would otherwise hide the loss of
    // NEWLEADER.
    const awaitsNewLeaderAck = !this.synced && this.state === "replicate" && this.newLeaderIndex === null;
    return hasUnacknowledged || awaitsNewLeaderAck ? previousCounter : 0;
  }

  /** Starts a new session in which the peer must acknowledge the epoch again. */
  becomeIdle(): void {
    this.session = this.#newSession();
    this.state = "idle";
    this.reportedLast = null;
    this.caughtUpSince = Number.POSITIVE_INFINITY;
    this.#clear();
  }

  /**
   * Starts the session's stream after `baseIndex`. Entries that the peer has already acknowledged are durable and are
   * not resent.
   * @param baseConfirmed true if the peer is known to have the base entry. Otherwise the leader probes first.
   */
  startStream(baseIndex: number, baseConfirmed: boolean): void {
    this.state = baseConfirmed ? "replicate" : "probe";
    this.reportedLast = null;
    this.next = Math.max(baseIndex, this.match) + 1;
    this.#clear();
  }

  /** Starts a new session after the peer missed a message of the current one or lacked its base entry. */
  renewSession(): void {
    this.session = this.#newSession();
    this.#clear();
  }

  becomeSnapshot(index: number): void {
    this.state = "snapshot";
    this.caughtUpSince = Number.POSITIVE_INFINITY;
    this.#clear();
    this.snapshotIndex = index;
  }

  override resetAfterRestart(): void {
    super.resetAfterRestart();
    this.next = 1;
    this.synced = false;
    this.becomeIdle();
  }

  #clear(): void {
    this.snapshotIndex = 0;
    this.counter = 0;
    this.#counterAtHeartbeat = 0;
    this.clearWindow();
  }
}
