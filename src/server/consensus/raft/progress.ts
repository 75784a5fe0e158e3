/**
 * The leader's replication state and flow control for one peer.
 *
 *                 acknowledged              needs compacted entries
 *        probe ----------------> replicate      any -----------> snapshot
 *          ^                        |                               |
 *          +------ rejected, -------+                               |
 *          |       link lost                                        |
 *          +----------------- snapshot sent, or failed -------------+
 *
 * In `probe`, the leader sends one message at a time until one is acknowledged. In `replicate`, it pipelines messages,
 * limited in number and bytes. In `snapshot`, it sends no entries while a snapshot is in flight. An
 * acknowledgement that shows that the peer no longer needs compacted entries leads from `snapshot` to `replicate`.
 */

import { InvariantViolation } from "../../../errors.ts";
import { BaseProgress, LARGE_MESSAGE_BYTES } from "../common/progress.ts";

export type ProgressState = "probe" | "replicate" | "snapshot";

export class Progress extends BaseProgress {
  state: ProgressState = "probe";
  /** In the probe state, true while the leader waits for a response to its probe or to the next heartbeat. */
  paused = false;
  /** True once a large probe was sent. It may still be in transit, so further probes are empty. */
  sentLargeProbe = false;
  /** In the replicate state, the earliest time to send the next empty append that detects lost messages. */
  nextLossCheckAt: number = Number.NEGATIVE_INFINITY;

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

  /** Records that a message with entries up to `lastIndex` was sent. */
  recordSent(lastIndex: number, bytes: number): void {
    if (this.state === "probe") {
      this.paused = true;
      this.sentLargeProbe = bytes >= LARGE_MESSAGE_BYTES;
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
    this.caughtUpSince = Number.POSITIVE_INFINITY;
    this.clearWindow();
  }

  becomeReplicate(): void {
    this.sentLargeProbe = false;
    this.state = "replicate";
    this.next = this.match + 1;
    this.paused = false;
    this.snapshotIndex = 0;
    this.clearWindow();
  }

  becomeSnapshot(index: number): void {
    this.state = "snapshot";
    this.snapshotIndex = index;
    this.caughtUpSince = Number.POSITIVE_INFINITY;
    this.clearWindow();
  }

  /** Resets the progress after the peer restarts. The first probe assumes that its log is intact. */
  override resetAfterRestart(): void {
    super.resetAfterRestart();
    this.session++;
    this.becomeProbe(this.matchBeforeRestart + 1);
  }
}
