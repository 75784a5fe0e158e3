/**
 * What a leader, established or prospective, knows of one peer, and how much it may send it.
 *
 *             acknowledged the epoch, it is known        it is not sure that the peer
 *             where the histories part                   holds the base
 *      idle ─────────────────────────────▶ replicate      idle ───────────────────▶ probe ──held──▶ replicate
 *        ▲                                    │                                       │
 *        └── link lost, restarted, snapshot ──┴───────────── entries gone ────────────┴──▶ snapshot
 *            sent or failed
 *
 * idle: the peer gets LEADERINFO until it acknowledges the epoch. probe: one message, to learn whether the base is held.
 * replicate: a pipeline of messages, bounded in number and bytes. snapshot: nothing, a snapshot is on its way.
 *
 * A session is one synchronisation and the stream behind it; its messages are counted, so that the peer sees a gap.
 */

import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { BaseProgress, type Inflight, type ProgressSetup } from "../common/progress.ts";
import type { Position } from "../engine.ts";

export type ProgressState = "idle" | "probe" | "replicate" | "snapshot";

interface NumberedInflight extends Inflight {
  readonly counter: number;
}

interface SessionSetup extends ProgressSetup {
  /** Numbers sessions: ascending over the whole leadership, also for a peer that leaves and comes back. */
  readonly newSession: () => number;
}

export class Progress extends BaseProgress<NumberedInflight> {
  state: ProgressState = "idle";
  /** Number of the session's next message. */
  counter = 0;
  /** While discovery runs: the last entry of the peer, which acknowledged the epoch. */
  hint: Position | null = null;
  /** The history of this session ends here, and NEWLEADER is still to be sent; null: it was, or need not be. */
  newLeaderAt: number | null = null;
  /** It has acknowledged NEWLEADER in its present incarnation: its acknowledgements count. */
  synced = false;

  readonly #newSession: () => number;
  /** `counter` at the last timed heartbeat. */
  #counterAtHeartbeat = 0;

  constructor(id: MemberId, setup: SessionSetup) {
    super(id, setup);
    this.#newSession = setup.newSession;
    this.session = setup.newSession();
  }

  /** Whether the peer is in a session that messages may be added to. */
  get isStreaming(): boolean {
    return this.state === "replicate" || this.state === "probe";
  }

  override get following(): boolean {
    return this.synced;
  }

  get canSend(): boolean {
    if (this.state === "probe") return this.inflightMessages === 0;
    return this.state === "replicate" && !this.windowFull;
  }

  /** A message of the session went out: with entries up to `lastIndex`, or empty behind it. */
  sent(lastIndex: number, bytes: number): void {
    assert(this.isStreaming, `sent to ${this.id.toString(16)} outside of a session`);
    this.addInflight({ counter: this.counter, lastIndex, bytes });
    this.counter++;
  }

  override acknowledged(index: number): boolean {
    if (this.state === "probe") this.state = "replicate";
    return super.acknowledged(index);
  }

  /**
   * At a timed heartbeat: how many messages the peer must have got, if any of those that were out at the heartbeat before
   * is not acknowledged yet; 0: nothing is overdue.
   */
  overdue(): number {
    const before = this.#counterAtHeartbeat;
    this.#counterAtHeartbeat = this.counter;
    if (!this.isStreaming) return 0;
    const oldest = this.oldestInflight;
    const hasUnacknowledged = oldest !== undefined && oldest.counter < before;
    // An acknowledgement of the same index that came before NEWLEADER must not hide that NEWLEADER was lost.
    const unadopted = !this.synced && this.state === "replicate" && this.newLeaderAt === null;
    return hasUnacknowledged || unadopted ? before : 0;
  }

  /** A session that the peer has to acknowledge the epoch for. */
  becomeIdle(): void {
    this.session = this.#newSession();
    this.state = "idle";
    this.hint = null;
    this.keepsUpSince = Number.POSITIVE_INFINITY;
    this.#clear();
  }

  /**
   * A session's stream begins behind `base`. What was acknowledged before is durable there and need not be sent again.
   * @param sure the peer holds the base.
   */
  begin(base: number, certain: boolean): void {
    this.state = certain ? "replicate" : "probe";
    this.hint = null;
    this.next = Math.max(base, this.match) + 1;
    this.#clear();
  }

  /** A new session, because the peer missed something of this one. */
  renew(): void {
    this.session = this.#newSession();
    this.#clear();
  }

  becomeSnapshot(index: number): void {
    this.state = "snapshot";
    this.keepsUpSince = Number.POSITIVE_INFINITY;
    this.#clear();
    this.snapshotIndex = index;
  }

  override restarted(): void {
    super.restarted();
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
