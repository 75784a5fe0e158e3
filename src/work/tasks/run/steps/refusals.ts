/** Refuses the calls of a handler whose meaning is uncertain. A refusal ends the run, so no `catch` can start a step for it. */

import { runRefused, sharedName, uncertainOwner } from "../../format/ambiguity.ts";
import { stepAbandoned } from "../../format/errors.ts";
import { sharedNameOf } from "../../format/steps/added-items.ts";
import { decodeItem, PATHS, type Step, type StepIdentity } from "../../format/steps/step-format.ts";
import type { Call, StepHost, StepRunnerParts } from "../run-parts.ts";
import type { Scheduler } from "../scheduler.ts";
import { warnDroppedEffect } from "../step-warnings.ts";
import type { StepFunctions } from "./step-functions.ts";
import type { StepResults } from "./step-results.ts";

export interface RefusalsParts {
  readonly parts: StepRunnerParts;
  readonly host: Pick<StepHost, "postpone">;
  readonly scheduler: Pick<Scheduler, "perform">;
  readonly functions: Pick<StepFunctions, "caller" | "possibleCallers" | "runningScopes" | "timedOut">;
  readonly results: Pick<StepResults, "wasCaught" | "storeFailures">;
  readonly isClosed: () => boolean;
  readonly isCleaning: () => boolean;
  readonly onError: (error: unknown) => void;
}

export class Refusals {
  readonly #run: RefusalsParts;
  /** The steps that a retry has kept although they followed the failure, by `sharedNameOf`. */
  readonly #kept: ReadonlyMap<string, Step>;
  readonly #receives = new Map<StepIdentity, Call>();

  constructor(run: RefusalsParts) {
    this.#run = run;
    const kept = run.parts.log.loaded.filter(({ wasKept, digest }) => wasKept && digest === undefined);
    this.#kept = new Map(kept.map((step) => [sharedNameOf(step), step]));
  }

  /**
   * Whether a call on the task's context is the handler's, because no step's function can have made it. Otherwise the run ends.
   * During a cleanup, where such a call has no effect, only the cleanup step that has made it fails.
   * The async context never admits a call. It only exposes work that a finished step has left running.
   */
  admitsWrite(method: "effect" | "publish" | "append", name: string): boolean {
    const { functions, host, parts, results, scheduler, isClosed } = this.#run;
    const { caller, runningScopes, timedOut } = functions;
    const scope = (caller.is === "unknown" ? caller.ended : caller.step) ?? runningScopes.values().next().value;
    const step = scope?.source.step ?? timedOut.values().next().value?.name;
    if (step === undefined) return true;
    const isOver = (each: Step): boolean => this.#stored(each) !== undefined || results.wasCaught(each);
    if (isClosed()) {
      if (method === "effect" && scope?.state === "abandoned") warnDroppedEffect(parts.typeContext, name, step);
    } else if (scope === undefined && [...timedOut.values()].every(isOver)) {
      // A function that ignores its timeout may never end. It cannot reach the next run, where the handler repeats its own calls.
      scheduler.perform(results.storeFailures());
      host.postpone(stepAbandoned(parts.delivery.value.id), 0);
    } else this.#run.onError(uncertainOwner(method, name, step));
    return this.#run.isCleaning();
  }

  /**
   * Ends the run, and throws, if the caller may be a step's function. A step that an earlier run has started is exempt,
   * because its call may be in flight. That ends with the first refusal, or a retry would exempt the refused step.
   */
  refuseInNewStep(problem: (step: string) => string): void {
    const { functions, parts, scheduler, isClosed } = this.#run;
    const steps = functions.possibleCallers.map(({ source }) => source);
    if (steps[0] === undefined) return;
    const wasStarted = parts.log.loaded.some(
      ({ kind, name, occurrence }) =>
        kind === "step" && steps.some((each) => each.step === name && each.occurrence === occurrence),
    );
    if (wasStarted && !parts.log.data.has(PATHS.refusedCall)) return;
    const error = runRefused(problem(steps[0].step));
    if (!isClosed()) {
      scheduler.perform(parts.log.put(new Map([[PATHS.refusedCall, ""]])));
      this.#run.onError(error);
    }
    throw error;
  }

  /** Ends the run if a kept step turns out to share its name. The retry could check only the calls that were stored. */
  onCall(identity: StepIdentity, call: Call): void {
    if (identity.kind === "receive") this.#receives.set(identity, call);
    if (this.#kept.size === 0) return;
    // A legacy `add` may be of any group.
    const { kind, name } = identity;
    const kept = this.#kept.get(sharedNameOf(identity)) ?? this.#kept.get(sharedNameOf({ kind, name }));
    if (kept === undefined || identity.occurrence === kept.occurrence) return;
    const { log, dryRun } = this.#run.parts;
    const firstFailure = ({ failedAt }: Step): number => failedAt?.[0] ?? Number.MAX_SAFE_INTEGER;
    const failed = log.loaded.reduce((first, each) => (firstFailure(each) < firstFailure(first) ? each : first), kept);
    if (dryRun === undefined) this.#run.scheduler.perform(log.put(new Map([[PATHS.mixedUp, ""]])));
    this.#run.onError(runRefused(`after retry(), ${sharedName(kept, failed)}`));
  }

  /** A suspension would end the run, and with it the lock. */
  onWaitUnderLock({ kind, name }: StepIdentity, lock: string): void {
    const problem =
      `${kind}(${JSON.stringify(name)}) cannot begin while the handler holds the ${lock}, because no lock outlasts a wait. ` +
      "Acquire and release it inside one step, or use perKey: { concurrency: 1, holdWhileWaiting: true }. " +
      "If it is not the handler's lock, acquire it with detached: true";
    this.#run.onError(runRefused(problem));
  }

  onOvertakenReceive(name: string): void {
    const problem =
      `receive(${JSON.stringify(name)}) was called while an earlier one is still waiting, ` +
      "so a message may belong to either. Give concurrent branches different message names. " +
      "For a race, use timeoutMs, or pass task.receive() to task.race()";
    this.#run.onError(runRefused(problem, "wait"));
  }

  /** Adds to the archive of a failed task which of its open receives have lost a race. */
  recordFailure(): void {
    for (const [identity, { promise }] of this.#receives) {
      const step = this.#stored(identity);
      if (step?.state === "waiting") this.#run.parts.log.annotate({ ...step, hasLost: promise.hasLost });
    }
  }

  #stored(identity: StepIdentity): Step | undefined {
    const path = PATHS.step(identity);
    const stored = this.#run.parts.log.data.get(path);
    const step = stored === undefined ? undefined : decodeItem<Step>(path, stored);
    return step?.state === "reset" ? undefined : step;
  }
}
