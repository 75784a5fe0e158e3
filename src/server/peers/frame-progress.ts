/**
 * Follows the large frames that arrive from one peer. On a slow link such a frame delays the heartbeats or responses
 * behind it, so both members need other evidence that their peer is running:
 *
 *     sender                      receiver
 *       part of a frame ───────────▶      evidence for the receiver
 *              ◀─────────────── receipt   evidence for the sender, on the connection that the receiver dialled
 *       pong ──────────────────────▶      on that connection too, so it does not wait for the frame
 *
 * The kernel of a frozen sender continues to send what it has buffered. The parts therefore stop counting when the
 * pongs stop. They count until the pongs have begun, because both connections may share a long queue in the network.
 */

/** Smaller frames are not followed. One takes less than the default election timeout at 40 kbit/s. */
export const LARGE_FRAME_BYTES = 4096;
/** The payload of a ping that is a receipt. Members that do not know receipts treat it as an ordinary ping. */
export const RECEIPT: Uint8Array = Uint8Array.of(1);

/** The first pong may have been sent before the frame, and then says nothing about the delay. */
const MIN_PONGS = 2;
/** A pong is overdue after this multiple of the longest wait during the frame. */
const OVERDUE_FACTOR = 2;

export class FrameProgress {
  /** When the first receipt for the current frame was sent. */
  startedAt = 0;
  #sequence = -1;
  #receiptAt = Number.NEGATIVE_INFINITY;
  /** When the first receipt since the last pong was sent. */
  #waitingSince: number | null = null;
  #longestWaitMs = 0;
  #pongs = 0;

  /** Records a part of the frame `sequence`. Returns true if a receipt is due. */
  recordPart(sequence: number, now: number, intervalMs: number): boolean {
    if (now < this.#receiptAt + intervalMs) return false;
    if (sequence !== this.#sequence) {
      this.#sequence = sequence;
      this.startedAt = now;
      this.#waitingSince = null;
      this.#longestWaitMs = 0;
      this.#pongs = 0;
    }
    this.#receiptAt = now;
    this.#waitingSince ??= now;
    return true;
  }

  recordPong(now: number): void {
    if (this.#waitingSince === null) return;
    this.#longestWaitMs = Math.max(this.#longestWaitMs, now - this.#waitingSince);
    this.#waitingSince = null;
    this.#pongs++;
  }

  isPongOverdue(now: number): boolean {
    return this.#pongs >= MIN_PONGS && now - (this.#waitingSince ?? now) > OVERDUE_FACTOR * this.#longestWaitMs;
  }
}
