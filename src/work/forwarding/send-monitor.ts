/**
 * Reports a relay's stalls to the monitor of its source, without repeating the warnings of the target's own client.
 *
 * Refusals are reported directly. A send that waits or times out is either in an outage, which the target's client
 * reports, or waiting for capacity, which it does not. So it is reported later, and only if no client has warned.
 */

import { isAnyClientStalled, type ProgressMonitor, STALL_MS } from "../../client/connection/progress-monitor.ts";
import { isReportedByStore } from "../../client/connection/remote/stall-reporter.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import type { Clock, Scheduled } from "../../environment.ts";
import type { RelayTarget } from "./target.ts";

const CHECK_MS = 5_000;
const CHECKS_UNTIL_STALL = 3;

export class SendMonitor {
  readonly description: string;
  readonly #clock: Clock;
  readonly #progress: ProgressMonitor;
  readonly #isTargetBuiltIn: boolean;
  #pending = 0;
  #idleChecks = 0;
  #lastError: unknown = null;
  #timer: Scheduled | null = null;

  constructor(
    clock: Clock,
    progress: ProgressMonitor,
    { name, capabilities: { backend } }: Pick<RelayTarget, "name" | "capabilities">,
  ) {
    this.description = `the relay to ${JSON.stringify(name)} on ${backend}`;
    this.#clock = clock;
    this.#progress = progress;
    this.#isTargetBuiltIn = backend === "quorate";
  }

  /** Watches the delivery of one message, with all its attempts. */
  async watch<T>(delivery: Promise<T>): Promise<T> {
    if (this.#pending++ === 0) {
      this.#idleChecks = 0;
      this.#scheduleCheck();
    }
    try {
      const result = await delivery;
      this.#idleChecks = 0;
      this.#lastError = null;
      this.#progress.succeeded(this);
      return result;
    } finally {
      if (--this.#pending === 0) this.#timer?.cancel();
    }
  }

  /** Records an attempt that will be retried. */
  failed(error: unknown): void {
    if (!hasCode(error, "TIMEOUT")) this.#lastError = error;
    const mayBeOutage = isReportedByStore(error) && (this.#isTargetBuiltIn || !hasCode(error, "NO_SPACE"));
    if (!mayBeOutage) this.#progress.failed(this, error);
  }

  close(): void {
    this.#progress.ended(this);
  }

  #scheduleCheck(): void {
    this.#timer = this.#clock.after(CHECK_MS, () => {
      this.#idleChecks = isAnyClientStalled() ? 0 : this.#idleChecks + 1;
      if (this.#idleChecks >= CHECKS_UNTIL_STALL) {
        const cause = this.#lastError ?? new Error("the target confirms no message: check whether it is full");
        this.#progress.failed(this, cause, this.#clock.now() - STALL_MS);
      }
      this.#scheduleCheck();
    });
  }
}
