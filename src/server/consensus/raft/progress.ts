/**
 * What a leader knows of one peer, and how much it may send it.
 *
 *                 acknowledged                   too far behind
 *        probe ----------------> replicate      any -----------> snapshot
 *          ^                        |                               |
 *          +------ refused, --------+                               |
 *          |       link lost                                        |
 *          +----------------- snapshot sent, or failed -------------+
 *
 * probe: one message at a time, until one is acknowledged. replicate: a pipeline of messages, bounded in number and
 * bytes. snapshot: nothing, a snapshot is on its way.
 */

import { InvariantViolation } from "../../../errors.ts";
import { BaseProgress } from "../common/progress.ts";

export type ProgressState = "probe" | "replicate" | "snapshot";

export class Progress extends BaseProgress {
  state: ProgressState = "probe";
  /** probe: the one message is out; wait for its answer or the next heartbeat's. */
  paused = false;
  /** replicate: the earliest time for the next empty message that detects lost ones. */
  nextLossCheck: number = Number.NEGATIVE_INFINITY;

  get canSend(): boolean {
    switch (this.state) {
      case "probe":
        return !this.paused;
      case "replicate":
        return !this.windowFull;
      case "snapshot":
        return false;
    }
  }

  /** A message with entries up to `lastIndex` went out. */
  sent(lastIndex: number, bytes: number): void {
    if (this.state === "probe") {
      this.paused = true;
      return;
    }
    if (this.state !== "replicate")
      throw new InvariantViolation(`entries sent to ${this.id.toString(16)} while a snapshot is in flight`);
    this.addInflight({ lastIndex, bytes });
  }

  becomeProbe(next: number): void {
    this.state = "probe";
    this.next = Math.max(next, this.match + 1);
    this.paused = false;
    this.snapshotIndex = 0;
    this.keepsUpSince = Number.POSITIVE_INFINITY;
    this.clearWindow();
  }

  becomeReplicate(): void {
    this.state = "replicate";
    this.next = this.match + 1;
    this.paused = false;
    this.snapshotIndex = 0;
    this.clearWindow();
  }

  becomeSnapshot(index: number): void {
    this.state = "snapshot";
    this.snapshotIndex = index;
    this.keepsUpSince = Number.POSITIVE_INFINITY;
    this.clearWindow();
  }

  /** The first probe asks for what an intact disk would hold. */
  override restarted(): void {
    super.restarted();
    this.session++;
    this.becomeProbe(this.matchBefore + 1);
  }
}
