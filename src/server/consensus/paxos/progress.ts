/**
 * The leader's replication state and flow control for one peer.
 *
 *     probe     -> replicate   the peer reports its position
 *     replicate -> snapshot    the peer needs compacted slots
 *     replicate -> probe       the link is lost, the peer restarts, or it needs compacted slots but is unresponsive
 *     snapshot  -> replicate   the peer reports that it has the snapshot's slots
 *     snapshot  -> probe       the snapshot transfer completes or fails, or the peer restarts
 *
 * In `probe`, the leader sends no values until a response reports the peer's position. In `replicate`, it pipelines
 * messages, limited in number and bytes. In `snapshot`, it sends no values while a snapshot is in flight.
 */

import { InvariantViolation } from "../../../errors.ts";
import { BaseProgress } from "../common/progress.ts";

export type ProgressState = "probe" | "replicate" | "snapshot";

/**
 * The slots that were in flight when a heartbeat was sent. Those that the peer's response does not report as accepted
 * are treated as lost.
 */
export interface LossCheck {
  readonly heartbeatSeq: number;
  /** The value of `Progress.next` when the heartbeat was sent. */
  readonly next: number;
}

export class Progress extends BaseProgress {
  state: ProgressState = "probe";
  /** The last `lastContiguous` slot that the peer reported in a heartbeat response. It may not be durable. */
  reportedContiguous = 0;
  /** The check that awaits a heartbeat response, or null if there is none. */
  lossCheck: LossCheck | null = null;

  /** Records that a message with values up to slot `lastIndex` was sent. */
  sent(lastIndex: number, bytes: number): void {
    if (this.state !== "replicate") {
      throw new InvariantViolation(`values were sent to ${this.id.toString(16)} in state ${this.state}`);
    }
    this.addInflight({ lastIndex, bytes });
  }

  /** Pauses replication until the next response reports the peer's position. */
  becomeProbe(): void {
    this.state = "probe";
    this.next = this.match + 1;
    this.#reset();
  }

  /** Resumes replication after slot `lastContiguous`, up to which the peer has every slot. */
  becomeReplicate(lastContiguous: number): void {
    this.state = "replicate";
    this.next = Math.max(lastContiguous, this.match) + 1;
    this.#reset();
  }

  /** Pauses replication while the snapshot at slot `index` is in flight. */
  becomeSnapshot(index: number): void {
    this.state = "snapshot";
    this.#reset();
    this.snapshotIndex = index;
  }

  override resetAfterRestart(): void {
    super.resetAfterRestart();
    this.session++;
    this.becomeProbe();
  }

  #reset(): void {
    this.snapshotIndex = 0;
    this.reportedContiguous = 0;
    this.lossCheck = null;
    this.caughtUpSince = Number.POSITIVE_INFINITY;
    this.clearWindow();
  }
}
