/** Writes the log lines of one run of a handler. They go with its next step or its outcome, or else after a second. */

import { reasonOf } from "../../../../client/context/error-message.ts";
import { describeNamed } from "../../../../client/kv/names.ts";
import { isRefusal } from "../../../../client/session/errors.ts";
import type { Scheduled } from "../../../../environment.ts";
import type { QuorateError } from "../../../../errors.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import type { StepRunnerParts } from "../../run/run-parts.ts";
import type { StepRunner } from "../../run/steps/step-runner.ts";
import { logTextOf } from "./log-text.ts";

const WRITE_AFTER_MS = 1_000;

export class LogWriter {
  readonly #parts: StepRunnerParts;
  #timer: Scheduled | null = null;
  #writing: Promise<void> | undefined;

  constructor(parts: StepRunnerParts) {
    this.#parts = parts;
  }

  /** Whether an earlier run has logged what the handler logs now. */
  isRepeating({ replay }: StepRunner): boolean {
    const { delivery, log } = this.#parts;
    // A suspension does not end the attempt, so its earlier run has logged everything up to the wait.
    return replay.isActive || (log.lines.storedAttempt === delivery.attempt && replay.isResuming);
  }

  add(values: readonly unknown[], step: string | undefined): void {
    const { typeContext, delivery, log } = this.#parts;
    const { clock } = typeContext.store;
    const { attempt } = delivery;
    const line = { at: clock.wallClock(), attempt, step, message: values.map(logTextOf).join(" ") };
    log.lines.add(line, (message) => typeContext.codec.cipher.storeText(message));
    this.#timer ??= clock.after(WRITE_AFTER_MS, () => {
      this.#writing = this.#write(this.#writing);
    });
  }

  /**
   * Resolves when no write is in flight. Never rejects.
   * @param hasReturned whether the task's outcome or continuation will carry the remaining lines
   */
  async close(hasReturned: boolean): Promise<void> {
    this.#timer?.cancel();
    await (hasReturned ? this.#writing : this.#write(this.#writing));
  }

  async #write(previous: Promise<void> | undefined): Promise<void> {
    const { typeContext, log } = this.#parts;
    // During an outage the lines stay in the ring, which bounds them.
    await previous;
    this.#timer = null;
    try {
      const pages = log.lines.take();
      if (pages.size > 0) await log.put(pages);
    } catch (error) {
      // After an unknown outcome it is not known where the task's message is, so only the claim may be changed.
      if (!isRefusal(error)) return await this.#parts.onStoreError(error as QuorateError);
      const subject = `${describeNamed("task type", typeContext.type)}: log lines were dropped`;
      logOf(typeContext.store.clock).warnOnce(
        `${subject}, because the store refused them: ${reasonOf(error)}`,
        "QUORATE_LOG_DROPPED",
        subject,
      );
    }
  }
}
