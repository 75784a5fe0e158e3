/** Sizes the pieces of a long transfer by the speed of the earlier ones, so that each fits in its timeout on a slow link. */

const MIN_BYTES = 16 * 1024;
/** A link may pass a short burst much faster than its lasting rate. */
const MAX_GROWTH = 2;

export class TransferSize {
  /** The size of the next piece. */
  bytes: number = MIN_BYTES;
  readonly #maxBytes: number;
  readonly #targetMs: number;

  /** @param targetMs how long a piece should take */
  constructor(maxBytes: number, targetMs: number) {
    this.#maxBytes = maxBytes;
    this.#targetMs = targetMs;
  }

  /** Records a finished piece. One that arrived in time never lowers the size, because latency dominates a small one. */
  record(bytes: number, tookMs: number): void {
    const fitting = Math.floor(bytes * Math.min(MAX_GROWTH, this.#targetMs / tookMs));
    this.bytes = Math.min(this.#maxBytes, Math.max(fitting, tookMs > this.#targetMs ? MIN_BYTES : this.bytes));
  }
}
