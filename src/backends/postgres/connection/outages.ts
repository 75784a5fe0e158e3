/** Tells the `ProgressMonitor` about the outcome of calls, which come and go. */

import { type ProgressMonitor, STALL_MS } from "../../../client/connection/progress-monitor.ts";
import type { Clock, Scheduled } from "../../../environment.ts";
import type { QuorateError } from "../../../errors.ts";

const READS = "reads";
const WRITES = "writes";

/**
 * The monitor takes any success for the end of an outage. Writes are tracked apart, because reads still succeed when the
 * disk is full or a synchronous standby is missing.
 */
export class Outages {
  readonly #progress: ProgressMonitor;
  readonly #clock: Clock;
  #writesFailSince: number | null = null;
  /** Ends the outage of writes if no more are attempted. */
  #timer: Scheduled | null = null;

  constructor(progress: ProgressMonitor, clock: Clock) {
    this.#progress = progress;
    this.#clock = clock;
  }

  succeeded(isWrite: boolean): void {
    if (isWrite) this.#writesFailSince = null;
    this.#progress.succeeded(isWrite ? WRITES : READS);
  }

  failed(isWrite: boolean, error: QuorateError, startedAt: number): void {
    if (isWrite) {
      const since = (this.#writesFailSince ??= startedAt);
      this.#timer?.cancel();
      this.#timer = this.#clock.after(STALL_MS, () => {
        this.#writesFailSince = null;
        this.#progress.ended(WRITES);
      });
      if (this.#clock.now() - since >= STALL_MS) return this.#progress.failed(WRITES, error, since);
    }
    const activity = isWrite ? WRITES : READS;
    this.#progress.failed(activity, error, startedAt);
    this.#progress.ended(activity);
  }
}
