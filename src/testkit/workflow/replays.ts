/** Prevents or forces the replays of handlers within one process, and notices a replay that skips a finished step. */

import { NEVER } from "../../work/tasks/format/task/record.ts";
import type { StepPromise } from "../../work/tasks/run/guesses/step-promise.ts";
import type { RunningStep } from "../../work/tasks/run/workflow-context.ts";
import type { TaskContext } from "../../work/tasks/store/task-context.ts";
import type { Attempt } from "../../work/tasks/worker/attempt/attempt.ts";
import { attemptOf } from "../../work/tasks/worker/attempt/handler-context.ts";

/** With `never`, a handler waits in its worker and keeps its variables. With `always`, it restarts after each step. */
export type ReplayMode = "never" | "always";

type StepFunction = (step: RunningStep) => unknown;

export class Replays {
  /** Both are set by `close`. */
  skippedStep: string | undefined;
  hasTimedOut = false;
  readonly #mode: ReplayMode | undefined;
  readonly #runs: HandlerRun[] = [];
  readonly #latest = new Map<string, HandlerRun>();

  constructor(mode: ReplayMode | undefined) {
    this.#mode = mode;
  }

  /** @param hasKeyLimit whether waiting in the worker would hold up other tasks */
  begin(label: string, task: TaskContext, hasKeyLimit: boolean): HandlerRun {
    const run = new HandlerRun(attemptOf(task) as Attempt<unknown>, this.#mode, hasKeyLimit, this.#latest.get(label));
    this.#runs.push(run);
    this.#latest.set(label, run);
    return run;
  }

  /** Reports that a task continues without its steps. */
  forget(label: string): void {
    this.#latest.delete(label);
  }

  /** Returns the due time of a task that only waits in its worker, and otherwise null. */
  waitsUntil(id: string): number | null {
    const scheduler = this.#runs.findLast(({ attempt }) => attempt.id === id)?.attempt.steps?.scheduler;
    const dueAt = scheduler?.maySuspend === false ? scheduler.waitsUntil : null;
    return dueAt === NEVER ? Number.POSITIVE_INFINITY : dueAt;
  }

  onJump(): void {
    for (const { attempt } of this.#runs) attempt.steps?.scheduler.notify();
  }

  /** Lets go of the run's clients, which hold the whole cluster. */
  close(): void {
    const reasons = this.#runs.map(({ attempt }) => attempt.signal.reason as { readonly code?: string } | undefined);
    this.hasTimedOut = reasons.some((reason) => reason?.code === "TIMEOUT");
    this.skippedStep = this.#runs.find((run) => run.skippedStep !== undefined)?.skippedStep;
    this.#runs.length = 0;
    this.#latest.clear();
  }
}

/** One call of a handler. */
export class HandlerRun {
  readonly attempt: Attempt<unknown>;
  /** Set if the handler has read its checkpoint or attempt number, by which it may choose another path. */
  maySkipSteps = false;
  /** The attempt that runs the cleanups of this one, and so must get their calls. */
  successor: Attempt<unknown> | undefined;
  skippedStep: string | undefined;
  readonly #mode: ReplayMode | undefined;
  readonly #hasKeyLimit: boolean;
  readonly #previous: HandlerRun | undefined;
  readonly #functions = new Map<string, StepFunction>();
  /** Shared by the runs of a task. */
  readonly #finished: Set<string>;
  /** The first step that was called under each lock. */
  readonly #locked = new Map<object, string>();
  #hasNewResult = false;

  constructor(attempt: Attempt<unknown>, mode: ReplayMode | undefined, hasKeyLimit: boolean, previous?: HandlerRun) {
    this.attempt = attempt;
    this.#mode = mode;
    this.#hasKeyLimit = hasKeyLimit;
    this.#previous = previous;
    this.#finished = previous === undefined ? new Set() : previous.#finished;
  }

  /** Returns the function to run. A cancellation always replays, so `never` takes the cleanup of the cancelled run. */
  register(method: "step" | "onCancel", call: string, given: StepFunction): StepFunction {
    this.#functions.set(call, given);
    if (method === "step" || this.#mode !== "never" || this.#previous === undefined) return given;
    this.#previous.successor = this.attempt;
    return this.#previous.#functions.get(call) ?? given;
  }

  beforeCall(): void {
    const { attempt } = this;
    const isDue = this.#mode === "always" && this.#hasNewResult && !attempt.signal.aborted;
    this.#hasNewResult = false;
    if (isDue && attempt.steps?.scheduler.isBusy === false) attempt.handOver();
  }

  afterCall(): void {
    const { steps } = this.attempt;
    if (this.#mode === "never" && !this.#hasKeyLimit && steps !== null) steps.scheduler.maySuspend = false;
  }

  /** Describes the lock around this step, if it was held around an earlier one too. */
  sharedLockOf(promise: StepPromise<unknown>, name: string): string | undefined {
    const lock = this.attempt.steps?.pending.lockAround(promise);
    if (lock === undefined) return undefined;
    const first = this.#locked.get(lock);
    if (first === undefined) return void this.#locked.set(lock, name);
    return `the ${lock.what} is held around the steps ${JSON.stringify(first)} and ${JSON.stringify(name)}`;
  }

  onResult(call: string): void {
    this.#finished.add(call);
    this.#hasNewResult = true;
  }

  onReturn(): void {
    if (this.maySkipSteps || this.attempt.signal.aborted) return;
    this.skippedStep = [...this.#finished].find((call) => !this.#functions.has(call));
  }
}
