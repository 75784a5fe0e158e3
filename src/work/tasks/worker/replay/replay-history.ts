/**
 * Replays a history through the worker's step engine, which in a dry run starts no step and ends no wait.
 *
 * The replay stops as soon as the handler has called the last stored step, and withholds that step's result: the code
 * after it may be work outside steps that must not run twice. The handler's calls then stay pending, and its signal is not
 * aborted, so it does not clean up after the real task either. Only a `run` hook is told that the run has ended.
 */

import { ioFirstClock } from "../../../../client/connection/io-first-clock.ts";
import { reasonOf } from "../../../../client/context/error-message.ts";
import { snoozeDelayOf } from "../../../../client/context/snooze.ts";
import type { Clock, Scheduled } from "../../../../environment.ts";
import { GrpcStatus, isError, QuorateError } from "../../../../errors.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { endsWithin } from "../../../handlers/shutdown.ts";
import { decodeCleanups } from "../../format/steps/cleanup-marker.ts";
import {
  idempotencyKey,
  PATHS,
  type Step,
  type StepData,
  type StepIdentity,
  stepsIn,
} from "../../format/steps/step-format.ts";
import { triggersOf } from "../../format/steps/step-order.ts";
import { withTriggers } from "../../legacy/old-steps.ts";
import type { StepPromise } from "../../run/guesses/step-promise.ts";
import { Replay } from "../../run/replay.ts";
import type { Actions, DryRun } from "../../run/run-parts.ts";
import type { Attempt } from "../attempt/attempt.ts";
import { decodeSteps, type TaskHistory } from "./history-format.ts";
import { RefusedInReplay } from "./read-only-store.ts";
import { ReplayedTask, type Workflow } from "./replayed-task.ts";
import type { ReplayedStep, ReplayReport } from "./report.ts";

export const DEFAULT_REPLAY_TIMEOUT_MS = 10_000;
/** The part of the timeout that a blocked handler gets for a branch that awaits something other than a step. */
const SLOW_BRANCH_SHARE = 0.1;

export interface ReplaySettings {
  readonly timeoutMs: number;
  /** Called just before the handler starts or gets a result. */
  readonly onResume?: () => void;
}

type ReplayEnding =
  | { readonly is: "empty" | "reached" | "returned" | "blocked" | "hung" }
  | { readonly is: "thrown"; readonly error: unknown };

export async function replayHistory(
  workflow: Workflow,
  history: TaskHistory,
  settings: ReplaySettings,
): Promise<ReplayReport> {
  const data = decodeSteps(history.steps);
  // The cleanup steps of a cancelled task are called by its worker.
  const { startedAfter = Number.POSITIVE_INFINITY } = decodeCleanups(data.get(PATHS.cleanups));
  for (const step of stepsIn(data)) if (step.started > startedAfter) data.delete(PATHS.step(step));
  for (;;) {
    const run = new ReplayRun(workflow, history, data, settings);
    const findings = await run.finish();
    const marker = run.otherInputAfter(findings.verdict);
    if (marker === undefined) return { type: history.type, id: history.id, ...findings };
    data.set(PATHS.input, marker);
  }
}

type Findings = Omit<ReplayReport, "type" | "id">;

class ReplayRun implements DryRun {
  readonly #workflow: Workflow;
  readonly #settings: ReplaySettings;
  readonly #clock: Clock;
  readonly #task: ReplayedTask;
  /** What is expected before the handler's first call. */
  readonly #initial: Replay;
  readonly #called = new Set<ByteString>();
  readonly #added = new Map<StepIdentity, StepPromise<unknown>>();
  readonly #ending = Promise.withResolvers<ReplayEnding>();
  #isStopped = false;
  #attempt: Attempt<unknown> | null = null;
  #hangTimer: Scheduled | null = null;
  #blockTimer: Scheduled | null = null;

  constructor(workflow: Workflow, history: TaskHistory, data: StepData, settings: ReplaySettings) {
    this.#workflow = workflow;
    this.#settings = settings;
    // Other replays can keep the event loop busy for longer than a timeout.
    this.#clock = ioFirstClock(workflow.typeContext.store.clock, () => true);
    this.#task = new ReplayedTask(workflow, history, data, this);
    this.#initial = new Replay(this.#task.stepParts());
  }

  async finish(): Promise<Findings> {
    if (this.#hasReachedEnd) return this.#findingsOf({ is: "empty" });
    this.#runHandler().then(
      () => this.#ending.resolve({ is: "returned" }),
      (error: unknown) => {
        // The unchanged handler may have thrown there too.
        if (!this.#isStopped || error === this.#attempt?.reason) this.onError(error);
      },
    );
    const findings = this.#findingsOf(await this.#ending.promise);
    await (this.#attempt?.steps ? this.#attempt.report({ type: "discard" }) : undefined);
    this.#hangTimer?.cancel();
    this.#blockTimer?.cancel();
    await this.#endHook();
    return findings;
  }

  /** Nothing of a dry run stands, so a hook's transaction must roll back. */
  async #endHook(): Promise<void> {
    const reason = new QuorateError("ABORTED", GrpcStatus.cancelled, "the replay has ended");
    const ending = this.#attempt?.hookCall?.end("interrupted", reason);
    if (ending !== undefined) await endsWithin(this.#clock, ending, { timeoutMs: this.#settings.timeoutMs });
  }

  /** Returns the output of the schema that a worker would try next; see `parsed-input.ts`. */
  otherInputAfter(verdict: Findings["verdict"]): ByteString | undefined {
    const parsed = this.#attempt?.parsedInput;
    return verdict === "changed" || (verdict === "failed" && parsed?.isTrial === true)
      ? parsed?.otherMarkerOf?.()
      : undefined;
  }

  async #runHandler(): Promise<void> {
    this.#attempt = this.#task.newAttempt(this.#workflow.handler);
    this.onResult();
    await this.#attempt.run();
  }

  onCall(identity: StepIdentity, found: Step | undefined, promise: StepPromise<unknown>): void {
    if (found === undefined) this.#added.set(identity, promise);
    else this.#called.add(PATHS.step(found));
    if (!this.#hasReachedEnd) return;
    this.#isStopped = true;
    this.#attempt?.steps?.scheduler.stop();
    // The last results are still being decoded, which may fail.
    this.#clock.soon(() => this.#ending.resolve({ is: "reached" }));
  }

  onUnfinished(step: Step, actions: Actions): void {
    // A stored `spawn` needs a child, even if a retry has discarded its call.
    const { child = { type: this.#workflow.typeContext.type, id: idempotencyKey(step) } } = step;
    if (step.kind === "call") actions.onStored?.({ ...step, child });
  }

  onResult(): void {
    this.#blockTimer?.cancel();
    this.#blockTimer = null;
    this.#hangTimer?.cancel();
    this.#hangTimer = this.#clock.after(this.#settings.timeoutMs, () => this.#ending.resolve({ is: "hung" }), true);
    this.#settings.onResume?.();
  }

  onIdle(): void {
    const steps = this.#attempt?.steps;
    if (steps?.pending.isAnyAwaited !== true) return;
    this.#blockTimer ??= this.#clock.after(this.#settings.timeoutMs * SLOW_BRANCH_SHARE, () => {
      this.#blockTimer = null;
      if (steps.pending.isAnyAwaited) this.#ending.resolve({ is: "blocked" });
    });
  }

  onError(error: unknown): void {
    this.#ending.resolve({ is: "thrown", error });
  }

  get #replay(): Replay {
    return this.#attempt?.steps?.replay ?? this.#initial;
  }

  get #hasReachedEnd(): boolean {
    return this.#replay.missing === undefined;
  }

  #findingsOf(ending: ReplayEnding): Findings {
    const awaitsAdded = [...this.#added.values()].some(({ isAwaited }) => isAwaited);
    const hasPassedAll = ending.is === "returned" || (ending.is === "blocked" && !awaitsAdded);
    const passed = this.#predecessorsOfCalled();
    const isSkipped = (step: Step): boolean =>
      this.#replay.expects(step) && (hasPassedAll || passed.has(PATHS.step(step)));
    // An output with a checksum may come from the function of a step.
    const unreached = this.#replay.unreached.filter(({ checksum }) => checksum === undefined);
    return {
      ...this.#verdictOf(ending),
      skipped: unreached.filter(isSkipped).map(identify),
      unchecked: unreached.filter((step) => !isSkipped(step)).map(identify),
      wouldRun: Array.from(this.#added.keys(), identify),
    };
  }

  #verdictOf(ending: ReplayEnding): Pick<Findings, "verdict" | "reason" | "error"> {
    if (ending.is === "empty") return { verdict: "empty" };
    if (ending.is === "thrown") {
      const { error } = ending;
      const isTransient = snoozeDelayOf(error) !== undefined || isRefused(error);
      return { verdict: isTransient ? "inconclusive" : "failed", reason: reasonOf(error), error };
    }
    if (ending.is !== "hung") return { verdict: this.#hasReachedEnd ? "same" : "changed" };
    const reason = `the handler has awaited something other than a step for ${this.#settings.timeoutMs} ms: move that into a step, or raise the timeout`;
    return { verdict: "inconclusive", reason };
  }

  /** Returns the paths of the steps whose results had led to those that the handler has called. */
  #predecessorsOfCalled(): Set<ByteString> {
    const steps = withTriggers(this.#task.stepParts().log.loaded);
    const [triggers, paths] = [triggersOf(steps), new Set<ByteString>()];
    for (const step of steps.filter((each) => this.#called.has(PATHS.step(each)))) {
      for (let at = triggers.get(step); at !== undefined && !paths.has(PATHS.step(at)); at = triggers.get(at)) {
        paths.add(PATHS.step(at));
      }
    }
    return paths;
  }
}

function identify({ kind, name, occurrence }: StepIdentity): ReplayedStep {
  return { kind, name, occurrence };
}

function isRefused(error: unknown): boolean {
  for (const seen = new Set<unknown>(); isError(error) && !seen.has(error); error = error.cause) {
    if (error instanceof RefusedInReplay) return true;
    seen.add(error);
  }
  return false;
}
