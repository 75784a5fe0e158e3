/** Encloses one execution of a step's function in the client's `step` hook. */
import { snoozeDelayOf } from "../../../../client/context/snooze.ts";
import type { Scheduled } from "../../../../environment.ts";
import type { QuorateError } from "../../../../errors.ts";
import { idempotencyKey, PATHS, type Step } from "../../format/steps/step-format.ts";
import { HookCall, type HookFailure } from "../hook-call.ts";
import type { HookedStep, TaskHooks } from "../hooks.ts";
import type { StepHost, StepRunnerParts } from "../run-parts.ts";

/** As long as the cleanup of a cancelled task waits for a running step. */
const CANCELLED_STEP_MS = 30_000;

export class StepHook {
  readonly #hook: NonNullable<TaskHooks["step"]>;
  readonly #parts: StepRunnerParts;
  readonly #host: Pick<StepHost, "runState">;
  readonly #call: HookCall<HookedStep>;
  #abortReason: QuorateError | null = null;
  #timer: Scheduled | null = null;

  constructor(
    hook: NonNullable<TaskHooks["step"]>,
    parts: StepRunnerParts,
    host: Pick<StepHost, "runState">,
    step: Step,
    isCleanup: boolean,
  ) {
    const { type, store } = parts.typeContext;
    const { id, labels } = parts.delivery.value;
    const own = { name: step.name, key: idempotencyKey(step), attempt: (step.failures ?? 0) + 1, isCleanup };
    this.#hook = hook;
    this.#parts = parts;
    this.#host = host;
    this.#call = new HookCall<HookedStep>("step", { type, id, labels: { ...labels }, ...own }, store.clock);
  }

  enter(work: () => unknown): Promise<unknown> {
    return this.#call.enter(this.#hook, () => {
      // The run may have been cancelled while the hook waited, as for a connection.
      if (this.#abortReason !== null) throw this.#abortReason;
      return work();
    });
  }

  /** Called when the run closes. After a cancellation the function may still return, for its cleanup. */
  abort(reason: QuorateError): void {
    if (this.#abortReason !== null) return;
    this.#abortReason = reason;
    if (!this.#host.runState.keepsResults) return void this.#call.end("interrupted", reason);
    const { clock } = this.#parts.typeContext.store;
    this.#timer = clock.after(CANCELLED_STEP_MS, () => void this.#call.end("cancelled", reason));
  }

  /**
   * Resolves when the hook has ended, with the step's failure if it has one.
   * @param failure null if the function has returned
   */
  async end(failure: HookFailure | null): Promise<HookFailure | null> {
    this.#timer?.cancel();
    const { runState } = this.#host;
    const { delivery, log } = this.#parts;
    const isForCleanup = runState.keepsResults && delivery.held && log.data.has(PATHS.cleanups);
    if (failure === null && (this.#abortReason === null || isForCleanup)) return await this.#call.end("done");
    const thrown = failure === null ? this.#abortReason : failure.thrown;
    const own = snoozeDelayOf(thrown) === undefined ? "failed" : "snoozed";
    await this.#call.end(runState.keepsResults ? "cancelled" : own, thrown);
    return { thrown };
  }
}
