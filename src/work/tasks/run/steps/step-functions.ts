/** Runs the functions of a handler's steps, and encodes what they return. */

import { type HandlerContext, runAsStep } from "../../../../client/context/guesses/acquisitions.ts";
import { type GuessedCaller, guessCaller, type StepScope } from "../../../../client/context/guesses/step-scope.ts";
import { inHandlerTime } from "../../../../client/context/handler-time.ts";
import { ON_NOT_READY, snoozeDelayOf } from "../../../../client/context/snooze.ts";
import { stepDurations } from "../../../../client/telemetry/meter.ts";
import type { StepTracer } from "../../../../client/telemetry/step-tracer.ts";
import type { QuorateError } from "../../../../errors.ts";
import { CLASSES } from "../../../../shared/arguments/classes.ts";
import { asContext } from "../../../../shared/arguments/context.ts";
import { stepTimeout } from "../../format/errors.ts";
import { idempotencyKey, type Step } from "../../format/steps/step-format.ts";
import type { UnmarkedRun } from "../../legacy/unmarked-run.ts";
import { REPEATED_WORK, repeatedWork } from "../../store/repeated-work.ts";
import type { StepPromise } from "../guesses/step-promise.ts";
import { COMPLETE, type Completable } from "../log/completions.ts";
import type { Finish, StepHost, StepRunnerParts } from "../run-parts.ts";
import { warnEffectsAfterCompletion, warnResultDropped } from "../step-warnings.ts";
import type { RunningStep } from "../workflow-context.ts";
import type { OutputKind } from "./outputs.ts";
import { pipe } from "./pipe.ts";
import { StepEffects } from "./step-effects.ts";
import { StepHook } from "./step-hook.ts";
import type { StepResults } from "./step-results.ts";

export interface StepFunction {
  readonly run: (step: RunningStep) => unknown;
  readonly timeoutMs?: number | undefined;
  readonly resetsAttempts?: boolean | undefined;
  /** A cleanup step runs after the task's signal was aborted. */
  readonly isCleanup?: boolean;
  /** The function is the library's own, so no hook encloses it. */
  readonly isInternal?: boolean;
  /** Finishes the step, if that takes more than storing what `run` has returned. */
  readonly onReturned?: (step: Step, effects: Step["effects"]) => Promise<void>;
}

interface StepOutputs {
  fromStep(scope: StepScope, kind: OutputKind, name: string, value: unknown): Promise<void>;
}

export class StepFunctions {
  /** Each resolves when its step's function has ended or timed out. */
  readonly running: Map<StepPromise<unknown>, Promise<{ readonly hasThrown: boolean }>> = new Map();
  readonly effects: StepEffects;
  /** The functions that have timed out and not ended. */
  readonly timedOut: Map<StepScope, Step> = new Map();
  /** The `timeoutMs` of each running step that has one. */
  readonly timeouts: Map<Step, number> = new Map();
  longestMs = 0;
  readonly #parts: StepRunnerParts;
  readonly #host: StepHost;
  readonly #results: Pick<StepResults, "reserve">;
  readonly #outputs: StepOutputs;
  readonly #handler: HandlerContext;
  readonly #runningScopes = new Set<StepScope>();
  /** The steps that have not finished, and the calls that have not submitted their child. */
  readonly #started = new Map<Promise<unknown>, StepPromise<unknown>>();
  /** Those of the running steps that do not use the task's signal. */
  readonly #controllers = new Set<AbortController>();
  readonly #stepHooks = new Set<StepHook>();
  #executions = 0;

  constructor(
    parts: StepRunnerParts,
    host: StepHost,
    results: Pick<StepResults, "reserve">,
    outputs: StepOutputs,
    handler: HandlerContext,
    unmarked: UnmarkedRun | null,
  ) {
    this.effects = new StepEffects(parts, host.effectList, this.#runningScopes, unmarked);
    this.#outputs = outputs;
    this.#handler = handler;
    this.#parts = parts;
    this.#host = host;
    this.#results = results;
  }

  get caller(): GuessedCaller {
    return guessCaller(this.#handler, this.#runningScopes);
  }

  /** Set if the caller has the async context of a step's function that has not ended. */
  get scope(): StepScope | undefined {
    const { is, step } = this.caller;
    return is === "step" ? step : undefined;
  }

  /** Whether the caller may be a step's function, whose calls are never part of a replay. */
  get mayBeCaller(): boolean {
    const { caller } = this;
    return caller.is === "unknown" ? this.isAnyRunning || caller.ended !== undefined : caller.is === "step";
  }

  /** The running functions that may be the caller. */
  get possibleCallers(): StepScope[] {
    const { caller } = this;
    if (caller.is === "handler") return [];
    return caller.is === "step" ? [caller.step] : [...this.#runningScopes];
  }

  get runningScopes(): ReadonlySet<StepScope> {
    return this.#runningScopes;
  }

  get isAnyRunning(): boolean {
    return this.running.size > 0;
  }

  /** @throws QuorateError `INVALID_ARGUMENT` if the result exceeds a limit */
  async run(
    step: Step,
    promise: StepPromise<unknown>,
    given: StepFunction,
    tracer: StepTracer | null,
  ): Promise<Finish | { readonly thrown: unknown }> {
    const { typeContext, delivery, completions } = this.#parts;
    const { clock } = typeContext.store;
    const source = {
      step: step.name,
      occurrence: step.occurrence,
      execution: `${delivery.fence}.${++this.#executions}`,
    };
    const scope: StepScope = { source, state: "running" };
    this.#runningScopes.add(scope);
    const description = `the result of the step ${JSON.stringify(step.name)}`;
    const [startedAt, ended] = [clock.now(), Promise.withResolvers<{ hasThrown: boolean }>()];
    this.running.set(promise, ended.promise);
    let outcome: { readonly value: Step["value"] } | { readonly thrown: unknown } | null = null;
    const complete: Completable[typeof COMPLETE] = (result, transaction) => {
      const completion = {
        step,
        value: typeContext.codec.encodeWhole(result, description),
        effects: this.effects.of(scope) ?? [],
        ...(given.resetsAttempts === false && { attempt: 0 }),
      };
      this.#results.reserve(step.name, completion);
      return completions.stage(completion, this.#host, () => outcome !== null, transaction);
    };
    let notCommitted: (() => Promise<Error>) | null = null;
    let refusal: unknown;
    let hasReturnedValue = false;
    const hooks = {
      [COMPLETE]: complete,
      [CLASSES]: typeContext.codec.classes,
      [ON_NOT_READY]: (error: unknown) => (refusal = error),
    };
    const stepHook = this.#hookFor(step, given);
    try {
      const call = (): unknown => this.#call(step, scope, given, hooks, stepHook);
      const result = await (tracer?.run(step, call) ?? call());
      if (snoozeDelayOf(result) !== undefined) throw result;
      hasReturnedValue = result !== undefined;
      if (completions.has(step)) notCommitted = completions.onReturn(step);
      outcome = notCommitted !== null ? { thrown: null } : { value: typeContext.codec.encodeStep(result, description) };
    } catch (thrown) {
      outcome = { thrown };
    }
    if (refusal !== undefined && notCommitted === null) outcome = { thrown: refusal };
    if (stepHook !== null) {
      // The transaction of a `tx.complete()` may be the hook's, which commits only now.
      const failure = await stepHook.end("thrown" in outcome && notCommitted === null ? outcome : null);
      this.#stepHooks.delete(stepHook);
      if (failure !== null) [outcome, notCommitted] = [failure, null];
    }
    const elapsedMs = clock.now() - startedAt;
    this.longestMs = Math.max(this.longestMs, elapsedMs);
    stepDurations.record?.(typeContext.type, step.name, elapsedMs);
    this.running.delete(promise);
    this.#runningScopes.delete(scope);
    if (scope.state === "running") scope.state = "thrown" in outcome ? "failed" : "done";
    ended.resolve({ hasThrown: "thrown" in outcome });
    if ("thrown" in outcome) {
      const committed = completions.has(step) ? await completions.resolve(step) : null;
      if (committed !== null) warnEffectsAfterCompletion(typeContext, this.effects.of(scope), committed.effects);
      this.effects.end(scope, committed?.effects);
      if (committed === null) return notCommitted === null ? outcome : { thrown: await notCommitted() };
      if (hasReturnedValue && committed.value === "") warnResultDropped(typeContext, step);
      if (scope.state === "failed") scope.state = "done";
      this.#parts.onStepDone?.(step.name);
      return {
        fields: { state: "done", value: committed.value, effects: committed.effects },
        consumed: [committed.path],
      };
    }
    const { value } = outcome;
    const effects = this.effects.of(scope);
    this.effects.end(scope, effects);
    this.#results.reserve(step.name, { value, effects });
    this.#parts.onStepDone?.(step.name);
    return { fields: { state: "done", value, effects }, consumed: [] };
  }

  #hookFor(step: Step, { isCleanup = false, isInternal }: StepFunction): StepHook | null {
    const hook = this.#host.hooks?.step;
    if (hook === undefined || isInternal === true) return null;
    const stepHook = new StepHook(hook, this.#parts, this.#host, step, isCleanup);
    this.#stepHooks.add(stepHook);
    return stepHook;
  }

  #call(
    step: Step,
    scope: StepScope,
    { run, timeoutMs = Number.POSITIVE_INFINITY, isCleanup }: StepFunction,
    hooks: Completable,
    stepHook: StepHook | null,
  ): unknown {
    const hasTimeout = timeoutMs !== Number.POSITIVE_INFINITY;
    const controller = hasTimeout || isCleanup === true ? new AbortController() : null;
    const owner = controller ?? this.#host;
    const { typeContext, delivery } = this.#parts;
    const context: RunningStep & { readonly [REPEATED_WORK]: unknown } = {
      ...hooks,
      key: idempotencyKey(step),
      get [REPEATED_WORK]() {
        return repeatedWork(typeContext, delivery.value.id, idempotencyKey(step));
      },
      attempt: (step.failures ?? 0) + 1,
      get signal() {
        return owner.signal;
      },
      effect: (key, value) => this.effects.add(scope, key, value),
      publish: (name, value) => this.#outputs.fromStep(scope, "publish", name, value),
      append: (name, value) => this.#outputs.fromStep(scope, "append", name, value),
      pipe: (name, parts) => pipe(context, this.#parts.typeContext.store.clock, name, parts),
      log: (...values) => this.#host.addLogLine(values, step.name),
    };
    asContext(context);
    const { clock } = this.#parts.typeContext.store;
    const work = (): unknown => run(context);
    const hooked = stepHook === null ? work : (): unknown => stepHook.enter(work);
    const call = (): unknown => inHandlerTime(clock, () => runAsStep(this.#handler, scope, hooked));
    if (controller === null) return call();
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    const onTimeout = (): void => {
      const error = stepTimeout(step.name, timeoutMs);
      scope.state = "timedOut";
      this.timedOut.set(scope, step);
      reject(error);
      controller.abort(error);
    };
    const timer = hasTimeout ? clock.after(timeoutMs, onTimeout) : null;
    if (hasTimeout) this.timeouts.set(step, timeoutMs);
    this.#controllers.add(controller);
    const onEnded = (): void => {
      this.timedOut.delete(scope);
      if (scope.state === "timedOut") scope.state = "failed";
    };
    void new Promise((settle) => settle(call())).then(resolve, reject).then(onEnded);
    return promise.finally(() => {
      timer?.cancel();
      this.timeouts.delete(step);
      this.#controllers.delete(controller);
    });
  }

  /** Aborts the signals that are not the task's, and the hooks of the running steps. */
  abort(reason: QuorateError): void {
    for (const controller of this.#controllers) controller.abort(reason);
    for (const stepHook of this.#stepHooks) stepHook.abort(reason);
  }

  track({ kind }: Step, promise: StepPromise<unknown>, work: Promise<unknown>): void {
    if (kind !== "step" && kind !== "call") return;
    const onSettled = (): void => void this.#started.delete(work);
    this.#started.set(work, promise);
    work.then(onSettled, onSettled);
  }

  /**
   * Resolves when the started steps have finished, except the losers of races, which may never finish.
   * @param includesAwaited whether to wait for steps in async functions, which hide whether they have lost a race
   */
  async settled(includesAwaited: boolean): Promise<void> {
    const needed = [...this.#started].filter(([, each]) => !each.hasLost && (includesAwaited || !each.isJoined));
    await Promise.allSettled(needed.map(([work]) => work));
  }
}
