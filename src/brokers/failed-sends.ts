import { type ProgressMonitor, STALL_MS } from "../client/connection/progress-monitor.ts";
import type { Clock, Scheduled } from "../environment.ts";

/** A program may send nothing until its client has recovered, so a failed send cannot count for ever. */
const REMEMBER_MS = 60_000;

/**
 * Keeps a stalled client from reporting a recovery between a send that was given up and the next confirmed one. A node
 * that can store nothing still responds to other requests.
 */
export class FailedSends {
  readonly description: string;
  readonly #clock: Clock;
  readonly #monitor: ProgressMonitor;
  #expiry: Scheduled | null = null;

  constructor(clock: Clock, monitor: ProgressMonitor, description: string) {
    this.description = description;
    this.#clock = clock;
    this.#monitor = monitor;
  }

  /** Call it before the send's own activity ends. */
  add(error: unknown): void {
    if (this.#monitor.state.is !== "connecting") return;
    this.#monitor.failed(this, error, this.#clock.now() - STALL_MS);
    this.#expiry?.cancel();
    this.#expiry = this.#clock.after(REMEMBER_MS, () => this.clear());
  }

  clear(): void {
    if (this.#expiry === null) return;
    this.#expiry.cancel();
    this.#expiry = null;
    this.#monitor.ended(this);
  }
}
