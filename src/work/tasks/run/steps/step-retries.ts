/**
 * Takes a step through its own attempts. Between them it is stored as `waiting`, with its failures and its due time.
 * After a snooze it is stored in the same way, but without an error.
 */

import { RETRY } from "../../../../client/connection/retry-policy.ts";
import { snoozeDelayOf } from "../../../../client/context/snooze.ts";
import { refusalIn, unavailableIn } from "../../../../client/context/unavailable.ts";
import type { StepTracer } from "../../../../client/telemetry/step-tracer.ts";
import { checkOptions, MISPLACED, type Spec, STRICT } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { yieldIfHeld } from "../../../handlers/event-loop-share.ts";
import { handlerRetry, handlerRetryDelayMs } from "../../../handlers/handler-retry.ts";
import { isNonRetryable } from "../../format/errors.ts";
import type { Step } from "../../format/steps/step-format.ts";
import { toTaskError } from "../../format/task/task-error.ts";
import type { Replay } from "../replay.ts";
import type { Call, StepCalls, StepHost } from "../run-parts.ts";
import type { Backoff, Scheduler } from "../scheduler.ts";
import { isWorthRetrying, type ResolvedStepOptions, reportInheritedRetry } from "../step-policy.ts";
import type { TaskStepOptions } from "../workflow-context.ts";
import { reportFailure } from "./failure-report.ts";
import { knownOptions } from "./known-options.ts";
import type { PendingCalls } from "./pending-calls.ts";
import type { RunActivity } from "./run-activity.ts";
import type { StepFunction, StepFunctions } from "./step-functions.ts";
import type { StepResults } from "./step-results.ts";

/** Up to 10,000 steps can be between attempts, and the limit on results does not cover their errors. */
const MAX_SHOWN_LENGTH = 256;
/** Long enough for a suspension, so that the wait does not count toward `runMs`, and another worker can take the task. */
const MIN_REFUSED_MS = 2_000;
/** The least that a snooze lasts once it is stored. One that is already due would repeat its step without a suspension. */
const MIN_SNOOZE_MS = 10;

const STEP: Spec<TaskStepOptions> = {
  attempts: is.countLimit,
  retry: handlerRetry,
  retryIf: is.callback,
  timeoutMs: is.positiveLimit,
  recordStart: is.boolean,
  resetsAttempts: is.exactBoolean,
  [MISPLACED]: { runms: "use timeoutMs", backoff: "use retry" },
  [STRICT]: true,
};

export function checkStep(
  call: string,
  run: StepFunction["run"],
  options: TaskStepOptions | undefined,
): TaskStepOptions {
  is.anyFunction(run, call, "run");
  const retry = options?.retry;
  return checkOptions(
    call,
    typeof retry === "object" ? { ...options, retry: knownOptions(retry, RETRY) } : options,
    STEP,
  );
}

export function checkNewStep(call: string, run: StepFunction["run"], options: TaskStepOptions | undefined): void {
  is.callback(run, call, "run");
  if (options?.retry) STEP.retry(options.retry, call, "retry");
}

export interface AttemptRunner extends Pick<StepCalls, "parts" | "isClosed" | "finish"> {
  readonly host: Pick<StepHost, "signal" | "heartbeat" | "onRefusal">;
  readonly scheduler: Pick<Scheduler, "isDue" | "pause" | "admit">;
  readonly results: Pick<StepResults, "recordStart" | "onUnrecordedStart" | "storeBackoff" | "fail" | "failFinally">;
  readonly functions: Pick<StepFunctions, "run">;
  readonly pending: Pick<PendingCalls, "lockAround">;
  readonly replay: Pick<Replay, "isBehind">;
  readonly activity: RunActivity;
  readonly tracer: StepTracer | null;
  readonly mayStart: boolean;
  leavesToNextWorker(): boolean;
  finishFunction: StepCalls["finish"];
}

function backoffOf(runner: AttemptRunner, { promise }: Call, delayMs: number, isRefused = false): Backoff | undefined {
  if (!isRefused && runner.pending.lockAround(promise) !== undefined) return "locked";
  const { policy, retryLimits } = runner.parts;
  const { localBackoffMs = 0 } = policy.steps;
  const isLocal = localBackoffMs > 0 && delayMs <= localBackoffMs && !isRefused;
  if (retryLimits !== undefined) return isLocal && !retryLimits.blocksOthers ? "local" : "suspending";
  if (isLocal) return "local";
  return isRefused && localBackoffMs > 0 ? "refused" : undefined;
}

export async function runAttempts(
  runner: AttemptRunner,
  started: Step,
  call: Call,
  given: StepFunction & ResolvedStepOptions,
  mayRun?: () => boolean,
): Promise<void> {
  const { scheduler, results, functions, parts, activity } = runner;
  const { clock, random } = parts.typeContext.store;
  const { retry, attempts } = given;
  // The start of this run has passed the limits for the attempts that are due.
  const isAdmitted = parts.retryLimits !== undefined && scheduler.isDue(started);
  let backoff: Backoff | undefined;
  if (started.dueAt !== undefined && !isAdmitted)
    backoff = started.error === undefined ? "snoozed" : backoffOf(runner, call, started.dueAt - clock.wallClock());
  if (started.dueAt !== undefined) activity.onBackoff();
  const recordsStart = given.recordStart === true && started.failures === undefined;
  // The end of a wait is stored before a step can have an effect.
  const starting = recordsStart ? results.recordStart(started) : parts.log.hasUnstoredEnd ? parts.log.write() : null;
  if (starting !== null) await starting;
  // The stored results, or those that came during that write, may show that this step has lost a race, and was compensated.
  let dueAt =
    started.dueAt ?? (starting !== null || call.wasHeld || runner.replay.isBehind ? started.startedAt : undefined);
  for (let step = { ...started, dueAt: undefined, error: undefined }; ;) {
    if (dueAt !== undefined && runner.mayStart) await scheduler.pause({ ...step, dueAt }, call, backoff);
    if (!runner.mayStart) return;
    if (runner.leavesToNextWorker()) return;
    const acquiring = parts.slot?.acquire() ?? yieldIfHeld(clock);
    if (acquiring !== undefined) {
      await acquiring;
      // The step may have lost a race meanwhile.
      dueAt ??= started.startedAt;
      continue;
    }
    if (mayRun?.() === false) return;
    activity.onFunctionCalled(started, clock.now());
    if (!recordsStart && step.failures === undefined) results.onUnrecordedStart(step);
    const outcome = await functions.run(step, call.promise, given, runner.tracer).catch((error: unknown) => {
      // A step that its handler has left behind has nothing to store.
      if (runner.isClosed) return { thrown: error };
      results.fail(step, call, error);
      throw error;
    });
    activity.onFunctionEnded(started, !("thrown" in outcome));
    if (!("thrown" in outcome)) {
      if (given.onReturned !== undefined) return await given.onReturned(step, outcome.fields.effects);
      return await scheduler.admit(() => runner.finishFunction(step, call, outcome));
    }
    const refusal = refusalIn(outcome.thrown);
    const thrown = unavailableIn(outcome.thrown) ?? outcome.thrown;
    const snoozeMs = refusal === undefined ? snoozeDelayOf(thrown) : undefined;
    if (snoozeMs !== undefined) {
      if (runner.isClosed) return;
      step = { ...step, failures: step.failures ?? 0 };
      [dueAt, backoff] = [clock.wallClock() + snoozeMs, "snoozed"];
      activity.onBackoff();
      runner.host.heartbeat();
      await results.storeBackoff({ ...step, dueAt });
      dueAt = Math.max(dueAt, clock.wallClock() + MIN_SNOOZE_MS);
      continue;
    }
    const failures = (step.failures ?? 0) + (refusal === undefined ? 1 : 0);
    if (refusal === undefined) {
      const isFinal = !runner.isClosed && !isWorthRetrying(parts.typeContext, step.name, given, thrown);
      const isLast = isFinal || failures >= (attempts ?? 1) || isNonRetryable(thrown);
      reportFailure(runner, step, given, thrown, !isLast);
      if (attempts === undefined && !isFinal) {
        return await scheduler.admit(() => results.fail(step, call, thrown));
      }
      if (isLast) {
        return await scheduler.admit(() => runner.isClosed || results.failFinally({ ...step, failures }, call, thrown));
      }
    }
    if (refusal !== undefined) activity.onUnavailable();
    if (runner.isClosed) return;
    step = { ...step, failures };
    const delayMs =
      refusal === undefined
        ? handlerRetryDelayMs(retry ?? {}, failures, thrown, { clock, random })
        : Math.max(
            MIN_REFUSED_MS,
            refusal.retryAfterMs ?? 0,
            runner.host.onRefusal({ ...refusal, minDelayMs: MIN_REFUSED_MS }),
          );
    dueAt = clock.wallClock() + delayMs;
    backoff = backoffOf(runner, call, delayMs, refusal !== undefined);
    if (given.inheritsAttempts === true) reportInheritedRetry(parts.typeContext, step.name, failures, thrown);
    const { name, message } = toTaskError(thrown);
    const error = parts.typeContext.codec.cipher.storeError({
      name,
      message: message.length > MAX_SHOWN_LENGTH ? `${message.slice(0, MAX_SHOWN_LENGTH)}…` : message,
    });
    activity.onBackoff();
    runner.host.heartbeat();
    await results.storeBackoff({ ...step, dueAt, error });
  }
}
