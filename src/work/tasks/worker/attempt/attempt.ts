/**
 * One run of a task's handler. It reports the run's events to `../../run/advance.ts`, performs the commands that
 * it gets back, and serves the handler's context (`handler-context.ts`).
 */

import type { OnLostRead } from "../../../../client/codec/type-note.ts";
import type { CallerScope } from "../../../../client/context/guesses/caller-scope.ts";
import { onHandlerCancelled } from "../../../../client/context/guesses/cleanup-work.ts";
import { HoldScope } from "../../../../client/context/hold-scope.ts";
import { byteStringOf, type Encoded } from "../../../../client/kv/codec.ts";
import { deleteOp, putOp } from "../../../../client/kv/requests.ts";
import type { QuorateError } from "../../../../errors.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import type { ClassRegistry } from "../../../../shared/arguments/classes.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { actionOf, type Facts, type Phase, type ShutdownEvent } from "../../../handlers/attempts/life-cycle.ts";
import type { ItemOutcome } from "../../../handlers/batches/results.ts";
import type { Delivery } from "../../../queue/delivery/delivery.ts";
import { refusedCallOf } from "../../format/ambiguity.ts";
import {
  deadlinePassed,
  stepAbandoned,
  taskCancelled,
  taskHandedOver,
  taskSuspended,
  taskTimeout,
} from "../../format/errors.ts";
import { PATHS } from "../../format/steps/step-format.ts";
import { Effects } from "../../format/task/effects.ts";
import { cancels } from "../../format/task/format.ts";
import { checkSize, type Job, type Suspension } from "../../format/task/record.ts";
import type { TaskInfo } from "../../format/task/task-info.ts";
import { advance, type Command, type RunEvent } from "../../run/advance.ts";
import type { StepPromise } from "../../run/guesses/step-promise.ts";
import { HookCall } from "../../run/hook-call.ts";
import type { HookedRun, TaskHooks } from "../../run/hooks.ts";
import type { CompletingTransaction, StagedCompletion } from "../../run/log/completions.ts";
import { type ParsedInput, parseOnce } from "../../run/parsed-input.ts";
import type { StepHost } from "../../run/run-parts.ts";
import { type Abort, isCached, isDecided, NEW_RUN, phaseOf, type RunState } from "../../run/state.ts";
import { StepMethods } from "../../run/steps/step-methods.ts";
import { StepRunner } from "../../run/steps/step-runner.ts";
import type { RunningTask } from "../../run/workflow-context.ts";
import type { TaskOutcome } from "../../store/dependencies.ts";
import { type RepeatedWork, repeatedWork } from "../../store/repeated-work.ts";
import type { TaskContext, TaskGuard } from "../../store/task-context.ts";
import type { CacheableRun, RunCache } from "../shared/run-cache.ts";
import type { TaskWorkerParts } from "../shared/worker-parts.ts";
import { AttemptTimers } from "./attempt-timers.ts";
import type { ClaimedTask } from "./claimed-task.ts";
import { KEY_RECHECK_MS, needsOtherCodec } from "./decryption-check.ts";
import { contextFor } from "./handler-context.ts";
import { LogWriter } from "./log-writer.ts";
import { SavedState } from "./saved-state.ts";

export type Handler = (input: never, context: RunningTask<never>) => unknown;

/** What a run returns if its handler has called `continueWith`. */
export class Continuation {
  readonly input: unknown;

  constructor(input: unknown) {
    this.input = input;
  }
}

/** Receives the outcome that a method of a task in a batch chooses. */
export interface OutcomeSink {
  readonly isSettled: boolean;
  settle(outcome: ItemOutcome): void;
}

/** What an attempt needs of its worker. */
export interface AttemptParts extends Pick<StepHost, "isOutOfTime"> {
  readonly worker: TaskWorkerParts;
  readonly dependencies: (task: ClaimedTask, onLostRead: OnLostRead) => Promise<readonly TaskOutcome[]>;
  readonly cache?: RunCache<Attempt<unknown>>;
  /** Whether the worker is draining, paused or in an outage, and so keeps no waiting run. */
  readonly isHeldUp?: () => boolean;
  readonly hooks: TaskHooks | undefined;
}

const USE: RunEvent = { type: "use" };

type Waiter = Pick<PromiseWithResolvers<unknown>, "resolve" | "reject">;

export class Attempt<State> implements TaskContext<State>, StepHost, CacheableRun, Disposable {
  readonly id: string;
  readonly attempt: number;
  readonly replayedAt: number;
  readonly guard: TaskGuard;
  readonly effectList: Effects = new Effects();
  onRefusal: StepHost["onRefusal"];
  /** A `WeakMap` would keep every finished task until a full garbage collection. */
  batchSink: OutcomeSink | null = null;
  /** What the handler has returned. Its promise can settle long after an abort has ended the run. */
  handling: unknown = undefined;
  parsedInput: ParsedInput | null = null;
  /** The call of the `run` hook. It lasts as long as the run, to which it gives its async context. */
  hookCall: HookCall<HookedRun> | null = null;
  readonly #parts: AttemptParts;
  readonly #handler: Handler;
  readonly #input: unknown;
  readonly #saved: SavedState<State>;
  readonly #holds = new HoldScope<StepPromise<unknown>>();
  /** The scope in which the handler was called. */
  readonly #callerScope: CallerScope | undefined;
  #runState: RunState = NEW_RUN;
  /** The claim and its timers. A cached run gets new ones when it continues. */
  #task: ClaimedTask;
  #timers: AttemptTimers;
  /** Settles the promise that the worker awaits: that of `run`, and then that of the command `awaitSteps`. */
  #waiter: Waiter | null = null;
  /** These four are created at their first use, because most handlers need none. */
  #controller: AbortController | null = null;
  #steps: StepRunner | null = null;
  #methods: StepMethods | null = null;
  #logWriter: LogWriter | null = null;
  /** What the handler has read outside steps. It may keep those values, which only a replay would refresh. */
  #mayKeepFence = false;
  #mayKeepState = false;
  /** Whether a message or the outcome of a child has arrived under this claim. */
  #hasNotice = false;
  #inputMarkerOf: ParsedInput["markerOf"] = null;
  #capturedResult: ByteString | null = null;

  /** @param checkpoint the last one as it was encoded, or null if there is none */
  constructor(
    parts: AttemptParts,
    task: ClaimedTask,
    handler: Handler,
    checkpoint: ByteString | null,
    onRefusal: StepHost["onRefusal"],
  ) {
    const { worker } = parts;
    const { delivery } = task;
    this.#parts = parts;
    this.#handler = handler;
    this.onRefusal = onRefusal;
    this.#saved = new SavedState(worker.typeContext, task, this, checkpoint);
    this.#task = task;
    // An earlier call of a batch handler may have changed the input.
    this.#input = task.hasRun ? task.journal.input : delivery.value.input;
    this.id = delivery.value.id;
    this.attempt = delivery.attempt;
    this.replayedAt = worker.typeContext.store.clock.now();
    this.#callerScope = task.callerScope;
    this.guard = {
      put: (key, value) =>
        this.#tracked(this.delivery.write([putOp(byteStringOf(key, "a key"), byteStringOf(value, "a value"))])),
      delete: (key) => this.#tracked(this.delivery.write([deleteOp(byteStringOf(key, "a key"))])),
    };
    this.#timers = this.#startTimers();
  }

  #startTimers(): AttemptTimers {
    const { typeContext, limits } = this.#parts.worker;
    return new AttemptTimers(typeContext.store.clock, limits, this, this.#task.remainingMs);
  }

  // The state.

  get runState(): RunState {
    return this.#runState;
  }

  get phase(): Phase {
    return phaseOf(this.#runState);
  }

  /** Why the attempt was aborted, or null if it was not. */
  get reason(): QuorateError | null {
    return this.#runState.abort?.reason ?? null;
  }

  get facts(): Facts {
    const steps = this.#steps;
    const isAbortable = this.#controller !== null || this.#saved.hasCheckpoints || steps !== null;
    return this.#task.factsWith(isAbortable, steps !== null && (steps.functions.isAnyRunning || steps.isFinishing));
  }

  /** Null unless the handler has used a step. */
  get steps(): StepRunner | null {
    return this.#steps;
  }

  // The events.

  /** Returns a promise if the event's first command has begun writes or waits. */
  report(event: RunEvent): Promise<void> | undefined {
    const next = advance(this.#runState, event);
    if (next === null) return undefined;
    this.#runState = next.state;
    const { commands } = next;
    const first = commands[0] && this.#perform(commands[0]);
    for (let at = 1; at < commands.length; at++) void this.#perform(commands[at] as Command);
    return first as Promise<void> | undefined;
  }

  /** Returns the handler's result, or rejects as soon as the attempt is aborted. */
  run(): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#waiter = { resolve, reject };
      this.#task.delivery.onLost((reason) => this.#abort({ event: "lose", reason }));
      void this.report({ type: "start", isCleanup: this.#task.isCleaningUp });
    });
  }

  /** Ends the handler's use of steps and of its log. Returns a promise only if it has used either. */
  close(failure: { readonly thrown: unknown } | null): Promise<void> | undefined {
    const mayStillFail = (): boolean => this.#task.hasCompletions || this.hookCall !== null;
    const closeLog = (): Promise<void> | undefined => {
      void this.report({ type: "stepsClosed" });
      return this.#logWriter?.close(failure === null && this.reason === null && !mayStillFail());
    };
    return this.report({ type: "close", failure: this.#steps === null ? null : failure })?.then(closeLog) ?? closeLog();
  }

  onUse(): void {
    void this.report(USE);
  }

  onEvicted(): void {
    void this.report({ type: "evict" });
  }

  suspend(suspension: Suspension, rest?: { readonly isCertain: boolean }): void {
    // Unless it has just begun a wait, the handler may be working outside steps. Its reaction to the signal shows that.
    const isIdle = rest !== undefined && (rest.isCertain || this.#controller === null);
    const needsHookEnd = this.hookCall !== null && this.hooks?.cacheRuns !== true;
    const mayBeStale = this.#mayKeepFence || this.#mayKeepOldState || needsHookEnd;
    this.#abort({ event: "suspend", reason: taskSuspended(this.id), suspension }, isIdle && !mayBeStale);
  }

  /** Returns true if the event lets the attempt continue. */
  interrupt(event: ShutdownEvent, reason: QuorateError): boolean {
    this.#abort({ event, reason });
    return actionOf(event, this.facts) === null;
  }

  handOver(): void {
    this.#abort({ event: "handOver", reason: taskHandedOver(this.id) });
  }

  /** Aborts the attempt, unless the cancellation request is for an earlier task with the same ID. */
  cancel(request: string): void {
    if (!cancels(request, this.#task.delivery.messageId)) return;
    onHandlerCancelled(this.#holds.handler, () => this.handling);
    this.#abort({ event: "cancel", reason: taskCancelled(this.id) });
  }

  abort(reason: QuorateError): void {
    if (needsOtherCodec(reason)) this.postpone(reason, KEY_RECHECK_MS);
    else this.#abort({ event: "abort", reason });
  }

  postpone(reason: QuorateError, delayMs: number): void {
    this.#abort({ event: "postpone", reason, delayMs });
  }

  onTimeout(limit: "run" | "start" | "heartbeat", ms: number): void {
    this.abort(taskTimeout(limit, ms));
  }

  onDeadline(): void {
    this.#abort({ event: "deadline", reason: deadlinePassed(this.#parts.worker.deadlineMs) });
  }

  #abort(abort: Abort, mayBeCached = false): void {
    void this.report({ type: "abort", abort, facts: this.facts, mayBeCached });
  }

  #onReturn(result: unknown): void {
    const isContinuation = result instanceof Continuation;
    void this.report({ type: "return", result, isContinuation, hasSteps: this.#steps !== null });
  }

  // The commands.

  /** Keep closures out of this method, or each command allocates a context for them. */
  #perform(command: Command): Promise<void> | void {
    const self = this as Attempt<unknown>;
    const steps = this.#steps;
    const waiter = this.#waiter;
    const { cache } = this.#parts;
    const { slot } = this.#task;
    switch (command.type) {
      case "callHandler":
        return this.#callHandler();
      case "replayHandler":
        return this.#replayHandler();
      case "continueHandler":
        this.heartbeat();
        return steps?.continueUnder(this.#task.stepParts(), this.#hasNotice);
      case "resolve":
        return waiter?.resolve(command.result);
      case "finishSteps":
        return this.#finishSteps(command.result);
      case "rethrow":
        return waiter?.reject(steps === null ? command.thrown : steps.results.copies.onThrow(command.thrown));
      case "reject":
        return waiter?.reject(command.thrown);
      case "awaitSteps":
        return this.#awaitSteps(command.thrown);
      case "endReplay":
        return this.#endReplay();
      case "handOver":
        return this.handOver();
      case "lendSlot":
        if (cache?.addWaiting(self) !== true || slot?.lend() !== true) return this.onUse();
        return this.pauseTimers(true);
      case "endWait":
        cache?.deleteWaiting(self);
        if (!command.needsSlot) return;
        if (slot?.isAvailable() === true) void slot.acquire();
        slot?.endLoan();
        this.pauseTimers(false);
        return steps?.scheduler.wake();
      case "suspend":
        return steps?.scheduler.suspendNow(command.isDue);
      case "evict":
        return this.onEvicted();
      case "stop":
        steps?.scheduler.stop();
        return this.report({ type: "stopped" });
      case "closeSteps":
        return steps === null ? undefined : this.#closeSteps(steps, command.commits);
      case "discardSteps":
        return steps?.close(command.commits);
      case "abortSignal":
        return this.#controller?.abort(command.reason);
      case "stopTimers":
        return this.#timers.stop();
      case "flushSteps":
        return steps?.parts.log.flush();
      case "cache":
        return cache?.add(self, command.suspension) === true ? this.#pauseInCache() : this.onUse();
      case "uncache":
        if (command.isEvicted) steps?.lateWork.onAbort();
        void this.hookCall?.end("suspended");
        return cache?.delete(self);
      case "reportLateWork":
        return steps?.lateWork.onWork();
    }
  }

  #callHandler(): void {
    const onThrow = (thrown: unknown): void => void this.report({ type: "throw", thrown });
    try {
      Promise.resolve(this.#inHook(() => this.#beginReplay())).then((result) => this.#onReturn(result), onThrow);
    } catch (error) {
      onThrow(error);
    }
  }

  #replayHandler(): void {
    const cleanUp = (): Promise<void> => this.methods.cleanups.run(() => this.#call());
    void (this.#inHook(cleanUp) as Promise<unknown>).then(this.#waiter?.resolve, this.#waiter?.reject);
  }

  #inHook(work: () => unknown): unknown {
    const hook = this.hooks?.run;
    // A batch has one call for all its tasks, which no task's hook could enclose.
    if (hook === undefined || this.#task.callerScope === undefined) return work();
    const { type, store } = this.#parts.worker.typeContext;
    const { id, attempt } = this;
    const call = { type, id, attempt, labels: this.#task.info.labels, isCleanup: this.#runState.isCleanup };
    this.hookCall = new HookCall<HookedRun>("run", call, store.clock);
    return this.hookCall.enter(hook, () => {
      if (this.reason !== null) throw this.reason;
      return work();
    });
  }

  #beginReplay(): unknown {
    // The replay begins before the first call.
    // oxlint-disable-next-line typescript/no-meaningless-void-operator -- the getter creates the runner
    if (this.#task.hasStoredSteps) void this.#stepRunner;
    return this.#call();
  }

  #endReplay(): void {
    onHandlerCancelled(this.#holds.handler, () => this.handling);
    const reason = this.#abortSignal(taskCancelled(this.id));
    this.#steps?.pending.rejectAll(() => reason);
  }

  #finishSteps(result: unknown): void {
    const waiter = this.#waiter;
    void this.#steps?.onReturn().then(() => waiter?.resolve(result), waiter?.reject);
  }

  #awaitSteps(thrown: unknown): Promise<void> {
    return new Promise((resolve) => {
      this.#waiter = { resolve, reject: resolve };
      void this.#steps?.onThrow(thrown).then(resolve);
    }).then(() => this.report({ type: "close", failure: null }));
  }

  #pauseInCache(): void {
    this.#steps?.scheduler.stop();
    this.#holds.onGrant(() => this.#parts.worker.typeContext.store.clock.soon(() => this.onUse()));
  }

  #call(): unknown {
    const { typeContext, schema } = this.#parts.worker;
    const onLostRead = (error: QuorateError): void => this.#refuse(error);
    let input: unknown;
    try {
      this.#saved.decode(onLostRead);
      input = typeContext.codec.revive(this.#input, "the input", onLostRead);
    } catch (error) {
      if (needsOtherCodec(error)) this.#refuse(error as QuorateError);
      throw error;
    }
    if (schema === undefined) return this.#callWith(input);
    const inputOf = (): unknown => typeContext.codec.revive(this.#task.journal.input, "the input", onLostRead);
    const marker = this.#task.marker(PATHS.input);
    return parseOnce(typeContext, schema, { input, inputOf, marker }).then((parsed) => {
      if (this.reason !== null) throw this.reason;
      this.parsedInput = parsed;
      this.#inputMarkerOf = parsed.markerOf;
      return this.#callWith(parsed.value);
    });
  }

  /** Ends the run because of a value that it cannot use. */
  #refuse(error: QuorateError): void {
    if (this.#steps === null) this.abort(error);
    else this.#steps.onError(error);
  }

  #callWith(input: unknown): unknown {
    const handler = this.#handler as (input: unknown, context: TaskContext<State>) => unknown;
    const { callerScope } = this.#task;
    // In a batch, `handler` only joins the shared call, which has its own scope and items.
    if (callerScope === undefined) return (this.handling = handler(input, this));
    const context = contextFor(this);
    if (this.#task.delivery.value.isCleanupWork === true) this.#holds.handler.cleanupWork ??= callerScope;
    return (this.handling = this.#holds.run(() => handler(input, context), callerScope));
  }

  #closeSteps(steps: StepRunner, commits: boolean): Promise<void> {
    const { functions, pending, scheduler } = steps;
    const closing = steps.close(commits);
    const refused = refusedCallOf(this.reason);
    const reasonOf = (): QuorateError => (refused ? null : this.reason) ?? stepAbandoned(this.id);
    if (functions.isAnyRunning) functions.abort(this.#abortSignal(reasonOf()));
    const { abort, ending } = this.#runState;
    if (abort?.event === "suspend" && !scheduler.hasRefusedStep) pending.onSuspended(reasonOf());
    else if (refused === "wait" && !functions.isAnyRunning) pending.onSuspended(reasonOf());
    else if (ending === "returned") pending.onReturned(reasonOf);
    else pending.rejectAll(reasonOf);
    return closing;
  }

  #abortSignal(reason: QuorateError): QuorateError {
    this.#controller ??= new AbortController();
    this.#controller.abort(reason);
    return reason;
  }

  // What the worker and the steps need.

  get hooks(): TaskHooks | undefined {
    return this.#parts.hooks;
  }

  get repeatedWork(): RepeatedWork {
    const { value, messageId } = this.#task.delivery;
    return repeatedWork(this.#parts.worker.typeContext, this.id, value.run ?? messageId);
  }

  get classes(): ClassRegistry {
    return this.#parts.worker.typeContext.codec.classes;
  }

  get runMs(): number {
    return this.#parts.worker.limits.runMs;
  }

  get timeoutMs(): number {
    const { runMs, heartbeatMs } = this.#parts.worker.limits;
    return Math.min(runMs, heartbeatMs);
  }

  isOutOfTime(longestStepMs: number): boolean {
    return this.#task.onShutdown !== "finish" && this.#parts.isOutOfTime(longestStepMs);
  }

  get stayMs(): number {
    const { cache, isHeldUp } = this.#parts;
    const mayStay = isHeldUp?.() === false && this.#task.mayStay && !this.#mayKeepOldState;
    return mayStay ? (cache?.stayMsOf(this as Attempt<unknown>) ?? 0) : 0;
  }

  get #mayKeepOldState(): boolean {
    return this.#mayKeepState && this.#saved.hasCheckpoints;
  }

  get isHeld(): boolean {
    return this.#task.delivery.held;
  }

  /** Aborts the attempt if its claim is gone. */
  checkClaim(): void {
    this.#task.delivery.assertClaimed().catch(() => undefined);
  }

  get storedSteps(): number {
    return this.#steps?.results.count ?? 0;
  }

  get storedBytes(): number {
    return this.#task.storedBytes + this.#saved.bytes;
  }

  /** Gives the steps of a cached run to the task's next claim. Returns false if the task must be replayed. */
  async loadInto(task: ClaimedTask): Promise<boolean> {
    const { abort } = this.#runState;
    return abort?.event === "suspend" && (await task.loadFrom(this.#task, abort.suspension));
  }

  /** Gives a cached run the claim of `task`. Call `run` next. */
  continueUnder(task: ClaimedTask, onRefusal: StepHost["onRefusal"]): void {
    [this.#task, this.onRefusal, this.#hasNotice, this.#logWriter] = [task, onRefusal, false, null];
    this.#holds.onGrant(null);
    this.#saved.continueUnder(task);
    task.callerScope = Object.assign(this.#callerScope ?? {}, { isActive: true });
    this.#timers = this.#startTimers();
  }

  /** Reports that a message or the outcome of a child has arrived. */
  notify(): void {
    this.#hasNotice = true;
    this.#steps?.scheduler.notify();
  }

  pauseTimers(isPaused: boolean): void {
    this.#timers.setPaused(isPaused, this.#task.remainingMs);
  }

  takeInputMarker(): ByteString | undefined {
    const marker = this.#inputMarkerOf?.();
    this.#inputMarkerOf = null;
    return marker;
  }

  /** @throws QuorateError `INVALID_ARGUMENT` if the effects are too large */
  encodeResult(value: unknown): ByteString {
    checkSize(this.effectList.bytes, "the set of a task's effects");
    return this.#capturedResult ?? this.#parts.worker.typeContext.codec.encodeOutput(value, "the result");
  }

  /** Encodes the result at once, because a batch handler continues and may change the value. */
  captureResult(value: unknown): void {
    this.#capturedResult = this.#parts.worker.typeContext.codec.encodeOutput(value, "the result");
  }

  /** Resolves when the checkpoints and progress reports so far are written or have failed. */
  async flush(): Promise<void> {
    await this.#saved.flushed;
  }

  [Symbol.dispose](): void {
    this.#timers.stop();
  }

  // The handler's context.

  get fence(): bigint {
    return this.#task.delivery.fence;
  }

  takeFence(): bigint {
    this.onUse();
    this.#mayKeepFence ||= this.#isOutsideSteps;
    return this.fence;
  }

  get state(): State | null {
    this.#mayKeepState ||= this.#isOutsideSteps;
    return this.#saved.state;
  }

  get #isOutsideSteps(): boolean {
    return this.#steps?.functions.scope === undefined;
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.reason !== null && !isCached(this.#runState)) this.#controller.abort(this.reason);
    return this.#controller.signal;
  }

  /** Reading it counts as a use of the run, because a cached one has no claim. */
  get delivery(): Delivery<Job> {
    this.onUse();
    return this.#task.delivery;
  }

  get info(): () => TaskInfo {
    return () => this.#task.info;
  }

  get methods(): StepMethods {
    return (this.#methods ??= new StepMethods(this.#stepRunner));
  }

  get #stepRunner(): StepRunner {
    if (this.#steps !== null) return this.#steps;
    this.#steps = new StepRunner(this.#task.stepParts(), this, this.#holds);
    if (isDecided(this.#runState)) void this.#closeSteps(this.#steps, false);
    if (this.#saved.flushed !== null) this.#steps.scheduler.track(this.#saved.flushed);
    if (this.#hasNotice) this.#steps.scheduler.notify();
    return this.#steps;
  }

  get continueWith(): RunningTask["continueWith"] {
    return (input) => {
      this.onUse();
      this.#stepRunner.refuseInStep("continueWith");
      if (!this.#runState.isCleanup)
        this.#onReturn(new Continuation(this.#parts.worker.typeContext.codec.takeInput(input, "task.continueWith")));
      return this.#stepRunner.untilEnd();
    };
  }

  get log(): RunningTask["log"] {
    return (...values) => {
      const steps = this.#steps;
      if (steps?.functions.mayBeCaller === true) this.addLogLine(values, steps.functions.caller.step?.source.step);
      else if (!this.#runState.isCleanup && (steps === null || !this.#lines.isRepeating(steps)))
        this.addLogLine(values, undefined);
    };
  }

  addLogLine(values: readonly unknown[], step: string | undefined): void {
    this.onUse();
    if (this.#runState.stage !== "ended") this.#lines.add(values, step);
  }

  get #lines(): LogWriter {
    return (this.#logWriter ??= new LogWriter(this.#task.stepParts()));
  }

  /** Like `Completable`, for the task. */
  complete(result: unknown, transaction: CompletingTransaction): StagedCompletion {
    this.onUse();
    if (!this.#isOutsideSteps) {
      throw invalidArgument(
        "tx.complete: a task cannot be completed inside a step; pass the argument of the step's function",
      );
    }
    this.#steps?.guard.onEnd("called tx.complete()");
    const value = this.#parts.worker.typeContext.codec.encodeWhole(result ?? null, "tx.complete: the result");
    const hasEnded = (): boolean => isDecided(this.#runState) || this.#runState.isCleanup;
    this.#steps?.scheduler.track(transaction.callEnded);
    const effects = this.#steps?.functions.effects.forCommit() ?? this.effectList.all;
    return this.#task.completions.stage({ value, effects }, this, hasEnded, transaction);
  }

  /** Keeps the task from being suspended while the handler waits for the store. */
  #tracked<T>(request: Promise<T>): Promise<T> {
    this.onUse();
    this.#steps?.trackRequest(request);
    return request;
  }

  // Keep these as field initializers. V8 allocates a function that is assigned to a property in the old generation, from
  // where it retains the finished task until a full garbage collection.
  readonly dependencies = (): Promise<readonly TaskOutcome[]> =>
    this.#tracked(this.#parts.dependencies(this.#task, (error) => this.#refuse(error)));

  readonly checkpoint = (state: State): Promise<void> => {
    this.heartbeat();
    return suppressUnhandledRejection(this.#tracked(this.#saved.checkpoint(state)));
  };

  readonly progress = (value: unknown): Promise<void> => {
    // An earlier run has reported this, and possibly more.
    const isRepeated = this.#steps?.replay.isActive === true && !this.#steps.functions.mayBeCaller;
    this.heartbeat();
    return isRepeated ? Promise.resolve() : suppressUnhandledRejection(this.#tracked(this.#saved.progress(value)));
  };

  readonly heartbeat = (): void => this.#timers.heartbeat(this.#task.delivery.held);

  readonly effect = (key: string, value: Encoded): void => {
    this.onUse();
    if (this.#steps === null) this.effectList.add(key, value);
    else if (this.#steps.refusals.admitsWrite("effect", key)) this.#steps.functions.effects.addOfHandler(key, value);
  };
}

/** Prevents an unhandled rejection, which would crash the process, if the handler does not await `promise`. */
function suppressUnhandledRejection<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => undefined);
  return promise;
}
