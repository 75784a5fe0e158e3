/**
 * What a leader knows of one peer, and how much it may send it.
 *
 *                  says what it holds             too far behind
 *        probe ------------------------> replicate     any ------> snapshot
 *          ^                                |                          |
 *          +---------- link lost, restarted-+-- snapshot sent, failed -+
 *
 * probe: nothing is sent until an answer to a heartbeat says where the peer is. replicate: a pipeline of messages,
 * bounded in number and bytes. snapshot: nothing, a snapshot is on its way.
 */

import { InvariantViolation } from "../../../errors.ts";
import { BaseProgress } from "../common/progress.ts";

export type ProgressState = "probe" | "replicate" | "snapshot";

/** Slots on their way when a heartbeat left: an answer that does not have them shows that they got lost. */
export interface LossCheck {
  readonly beat: number;
  /** `next` at that time. */
  readonly next: number;
}

export class Progress extends BaseProgress {
  state: ProgressState = "probe";
  /** What the peer said last that it holds, durable or not. */
  heldHint = 0;
  lossCheck: LossCheck | null = null;

  /** A message with values up to slot `lastIndex` went out. */
  sent(lastIndex: number, bytes: number): void {
    if (this.state !== "replicate") {
      throw new InvariantViolation(`values were sent to ${this.id.toString(16)} in state ${this.state}`);
    }
    this.addInflight({ lastIndex, bytes });
  }

  /** Nothing is known of what it got: the next answer to a heartbeat tells. */
  becomeProbe(): void {
    this.state = "probe";
    this.next = this.match + 1;
    this.#reset();
  }

  /** It holds everything up to `held`: goes on behind. */
  becomeReplicate(held: number): void {
    this.state = "replicate";
    this.next = Math.max(held, this.match) + 1;
    this.#reset();
  }

  becomeSnapshot(index: number): void {
    this.state = "snapshot";
    this.#reset();
    this.snapshotIndex = index;
  }

  override restarted(): void {
    super.restarted();
    this.session++;
    this.becomeProbe();
  }

  #reset(): void {
    this.snapshotIndex = 0;
    this.heldHint = 0;
    this.lossCheck = null;
    this.keepsUpSince = Number.POSITIVE_INFINITY;
    this.clearWindow();
  }
}
