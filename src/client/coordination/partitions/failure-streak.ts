/** Decides whether a partition is failing, from the consecutive failures of its handler. */
import type { Clock, Scheduled } from "../../../environment.ts";
import type { FailureReport } from "./failure-report.ts";

/** A partition is failing once its handler has thrown this often in a row, over at least this long. */
const MIN_FAILURES = 3;
const MIN_STREAK_MS = 3_000;
/**
 * A handler that serves does not return, so it has recovered when it has run for twice as long as its last failed run,
 * within these bounds. A fixed time would miss a handler that always fails after a longer timeout.
 */
const MIN_RECOVERY_MS = 30_000;
const MAX_RECOVERY_MS = 300_000;

export class FailureStreak {
  readonly #clock: Clock;
  readonly #report: FailureReport;
  readonly #partition: number;
  #failures = 0;
  #firstFailureAt = 0;
  #lastRunMs = 0;
  #recovery: Scheduled | undefined;

  constructor(clock: Clock, report: FailureReport, partition: number) {
    this.#clock = clock;
    this.#report = report;
    this.#partition = partition;
  }

  noteStart(): void {
    if (this.#failures === 0) return;
    const recoveryMs = Math.min(MAX_RECOVERY_MS, Math.max(MIN_RECOVERY_MS, 2 * this.#lastRunMs));
    this.#recovery = this.#clock.after(recoveryMs, () => this.end());
  }

  noteFailure(error: string, runMs: number): void {
    const now = this.#clock.now();
    this.#recovery?.cancel();
    this.#lastRunMs = runMs;
    if (++this.#failures === 1) this.#firstFailureAt = now;
    if (this.#failures >= MIN_FAILURES && now - this.#firstFailureAt >= MIN_STREAK_MS)
      this.#report.add(this.#partition, error);
  }

  /** Call it when the handler has returned, or the partition is no longer owned. */
  end(): void {
    this.#recovery?.cancel();
    if (this.#failures > 0) this.#report.remove(this.#partition);
    this.#failures = 0;
  }
}
