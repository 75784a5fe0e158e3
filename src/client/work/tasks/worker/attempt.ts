/**
 * One attempt at a task: the context that the handler receives, and the events that end the attempt.
 *
 *     started ──returns───────────▶ done; the result is committed with the acknowledgement
 *        ├──────throws, times out─▶ retried later, or failed
 *        ├──────snoozes───────────▶ runs again later, not counted
 *        ├──────waits─────────────▶ suspended until a wait ends, not counted
 *        ├──────is interrupted────▶ handed back, not counted; `../../shutdown.ts` has the exception
 *        ├──────is cancelled──────▶ cancelled
 *        └──────(session lost)────▶ another worker resumes from the last checkpoint
 */

import type { Clock, Scheduled } from "../../../../environment.ts";
import type { QuorateError } from "../../../../errors.ts";
import { resultNotStored } from "../../../../shared/arguments/result.ts";
import type { ByteString, RequestOp } from "../../../../shared/wire/kv.ts";
import { byteStringOf, type Encoded } from "../../../kv/codec.ts";
import { deleteOp, putOp } from "../../../kv/requests.ts";
import type { Delivery } from "../../queue/delivery.ts";
import { Effects } from "../state/effects.ts";
import { stepAbandoned, taskCancelled, taskSuspended, taskTimeout } from "../state/errors.ts";
import { cancels, parseCheckpoint } from "../state/format.ts";
import type { TaskKeys } from "../state/keys.ts";
import { notStoredOf } from "../state/large-value.ts";
import { checkSize, type Job, type Suspension } from "../state/record.ts";
import type { TaskGuard } from "../steps/attempt-context.ts";
import type { DurableContext } from "../steps/context.ts";
import type { StepHost, StepRunnerParts } from "../steps/run-parts.ts";
import { StepRunner } from "../steps/step-runner.ts";
import type { TaskOutcome } from "../store/dependencies.ts";
import type { TaskCodec } from "../store/task-codec.ts";

/** The timeouts of an attempt, in ms on the worker's clock. */
export interface AttemptLimits {
  readonly runMs: number;
  /** Maximum time until the first heartbeat, or null to use `heartbeatMs`. */
  readonly startMs: number | null;
  /** Maximum time between heartbeats. */
  readonly heartbeatMs: number;
}

/** The constructor arguments of `Attempt`. */
export interface AttemptParts {
  readonly codec: TaskCodec;
  readonly delivery: Delivery<Job>;
  readonly keys: TaskKeys;
  readonly clock: Clock;
  readonly limits: AttemptLimits;
  /** The last checkpoint as it was encoded, or null if there is none. */
  readonly checkpoint: ByteString | null;
  readonly dependencies: () => Promise<readonly TaskOutcome[]>;
  readonly task: {
    readonly isLastAttempt: boolean;
    savingOps(type: "checkpoint" | "progress", value: ByteString): readonly (readonly RequestOp[])[];
    /** Called when the handler first uses a step. */
    stepParts(): StepRunnerParts;
  };
}

export class Attempt<State> implements DurableContext<State>, StepHost, Disposable {
  readonly id: string;
  readonly attempt: number;
  readonly fence: bigint;
  readonly guard: TaskGuard;
  readonly effectList: Effects = new Effects();
  readonly #codec: TaskCodec;
  readonly #delivery: Delivery<Job>;
  readonly #keys: TaskKeys;
  readonly #clock: Clock;
  readonly #limits: AttemptLimits;
  /** Created lazily, because most handlers never use the signal. */
  #controller: AbortController | null = null;
  #reason: QuorateError | null = null;
  #onAbort: ((reason: QuorateError) => void) | null = null;
  #state: State | null = null;
  /** The checkpoint of an earlier attempt, until it is decoded. It remains if it was not stored. */
  #loaded: ByteString | null;
  #hasCheckpoints = false;
  #hasSavedState = false;
  #isInterrupted = false;
  /** Whether the handler has returned or thrown. */
  #hasEnded = false;
  /** Whether the outcome is decided. A handler that ignores its signal may still be running. */
  #isOver = false;
  #lastWrite: Promise<void> = Promise.resolve();
  #runTimer: Scheduled | null = null;
  #heartbeatTimer: Scheduled | null = null;
  readonly #task: AttemptParts["task"];
  #steps: StepRunner | null = null;
  #suspension: Suspension | null = null;
  #hasNotice = false;
  readonly dependencies: () => Promise<readonly TaskOutcome[]>;

  constructor({ codec, delivery, keys, clock, limits, checkpoint, dependencies, task }: AttemptParts) {
    this.#codec = codec;
    this.#delivery = delivery;
    this.#keys = keys;
    this.#clock = clock;
    this.#limits = limits;
    this.#loaded = checkpoint;
    this.#task = task;
    this.dependencies = () => this.#tracked(dependencies());
    this.id = delivery.value.id;
    this.attempt = delivery.attempt;
    this.fence = delivery.fence;
    this.guard = {
      put: (key, value) =>
        this.#tracked(delivery.write([putOp(byteStringOf(key, "a key"), byteStringOf(value, "a value"))])),
      delete: (key) => this.#tracked(delivery.write([deleteOp(byteStringOf(key, "a key"))])),
    };
    delivery.onLost((reason) => this.abort(reason));
    const { runMs } = limits;
    if (runMs !== Number.POSITIVE_INFINITY) {
      this.#runTimer = clock.after(runMs, () => this.abort(taskTimeout("run", runMs)));
    }
    const { startMs } = limits;
    if (startMs === null) this.heartbeat();
    else this.#heartbeatTimer = clock.after(startMs, () => this.abort(taskTimeout("start", startMs)));
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#reason !== null && !this.#controller.signal.aborted) this.#controller.abort(this.#reason);
    return this.#controller.signal;
  }

  get timeoutMs(): number {
    return Math.min(this.#limits.runMs, this.#limits.heartbeatMs);
  }

  get delivery(): Delivery<Job> {
    return this.#delivery;
  }

  get step(): DurableContext["step"] {
    return this.#stepRunner.step as DurableContext["step"];
  }
  get sleep(): DurableContext["sleep"] {
    return this.#stepRunner.sleep as DurableContext["sleep"];
  }
  get receive(): DurableContext["receive"] {
    return this.#stepRunner.receive;
  }
  get call(): DurableContext["call"] {
    return this.#stepRunner.call as DurableContext["call"];
  }

  /** Null unless the handler has used a step. */
  get steps(): StepRunner | null {
    return this.#steps;
  }

  get #stepRunner(): StepRunner {
    if (this.#steps !== null) return this.#steps;
    this.#steps = new StepRunner(this.#task.stepParts(), this);
    if (this.#isOver) void this.#steps.close();
    if (this.#hasSavedState) this.#steps.scheduler.track(this.#lastWrite);
    if (this.#hasNotice) this.#steps.scheduler.notify();
    return this.#steps;
  }

  /** Reports that a message or the outcome of a child has arrived. */
  notify(): void {
    this.#hasNotice = true;
    this.#steps?.scheduler.notify();
  }

  /** Keeps the task from being suspended while the handler waits for the store. */
  #tracked<T>(request: Promise<T>): Promise<T> {
    this.#steps?.scheduler.track(request);
    return request;
  }

  /** Set if the attempt has ended because its handler waits. */
  get suspension(): Suspension | null {
    return this.#suspension;
  }

  suspend(suspension: Suspension): void {
    if (this.#reason === null) this.#suspension = suspension;
    this.abort(taskSuspended(this.id));
  }

  /** Why the attempt was aborted, or null if it was not. */
  get reason(): QuorateError | null {
    return this.#reason;
  }

  /** Returns the handler's result, or rejects as soon as the attempt is aborted. */
  run(handler: () => unknown): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (this.#reason !== null) return reject(this.#reason);
      this.#onAbort = reject;
      const onReturn = (result: unknown): void => {
        this.#hasEnded = true;
        if (this.#steps === null) resolve(result);
        else this.#steps.onReturn().then(() => resolve(result), reject);
      };
      const onThrow = (error: unknown): void => {
        this.#hasEnded = true;
        // `closeSteps` has already run for a suspended task.
        if (this.#suspension !== null) void this.#steps?.onThrow();
        reject(error);
      };
      Promise.resolve(handler()).then(onReturn, onThrow);
    });
  }

  /** Ends the handler's use of steps. Returns a promise only if it has used any. */
  closeSteps(hasThrown: boolean): Promise<void> | undefined {
    const steps = this.#steps;
    this.#isOver = true;
    if (steps === null) return undefined;
    const close = (): Promise<void> => {
      const closing = steps.close();
      if (steps.functions.isAnyRunning) {
        this.#controller ??= new AbortController();
        this.#controller.abort(this.#reason ?? stepAbandoned(this.id));
      }
      return closing;
    };
    if (!hasThrown || this.#reason !== null) return close();
    return new Promise((resolve) => {
      this.#onAbort = resolve;
      void steps.onThrow().then(resolve);
    }).then(close);
  }

  /**
   * Decodes the checkpoint into `state`, and returns the decoded input. Call it once, before the handler.
   * @throws QuorateError `INVALID_VALUE`
   */
  decode(): unknown {
    if (this.#loaded !== null && notStoredOf(this.#loaded) === null) {
      const stored = parseCheckpoint(this.#keys.checkpoint(this.id), this.#loaded);
      [this.#state, this.#loaded] = [this.#codec.revive(stored, "the checkpoint") as State | null, null];
    }
    return this.#codec.revive(this.#delivery.value.input, "the input");
  }

  get state(): State | null {
    const notStored = notStoredOf(this.#loaded ?? "");
    if (notStored !== null) throw resultNotStored(`the last checkpoint of task ${this.id}`, notStored);
    return this.#state;
  }

  /** @throws QuorateError `INVALID_ARGUMENT` if the effects are too large */
  encodeResult(value: unknown): ByteString {
    checkSize(this.effectList.bytes, "the set of a task's effects");
    return this.#codec.encodeOutput(value, "the result");
  }

  readonly checkpoint = (state: State): Promise<void> => {
    this.#hasCheckpoints = true;
    const put = this.#save(this.#task.savingOps("checkpoint", this.#codec.encodeOutput(state, "a checkpoint")));
    return suppressUnhandledRejection(
      put.then(() => {
        [this.#state, this.#loaded] = [state, null];
      }),
    );
  };

  readonly progress = (value: unknown): Promise<void> => {
    const encoded = this.#codec.encodeProgress(value);
    return suppressUnhandledRejection(this.#save(encoded === null ? [] : this.#task.savingOps("progress", encoded)));
  };

  /** Writes in order even if the handler does not await, so that an older checkpoint never overwrites a newer one. */
  async #save(requests: readonly (readonly RequestOp[])[]): Promise<void> {
    this.heartbeat();
    if (requests.length === 0) return;
    this.#hasSavedState = true;
    const previous = this.#lastWrite;
    this.#lastWrite = (async () => {
      await previous.catch(() => undefined);
      for (const operations of requests) {
        if (this.#reason !== null) throw this.#reason;
        await this.#delivery.write(operations);
      }
    })();
    await this.#tracked(this.#lastWrite);
  }

  readonly heartbeat = (): void => {
    const { heartbeatMs } = this.#limits;
    this.#heartbeatTimer?.cancel();
    if (heartbeatMs === Number.POSITIVE_INFINITY || this.#reason !== null || !this.#delivery.held) return;
    this.#heartbeatTimer = this.#clock.after(heartbeatMs, () => this.abort(taskTimeout("heartbeat", heartbeatMs)));
  };

  readonly effect = (key: string, value: Encoded): void => {
    const effect = this.effectList.add(key, value);
    // Later runs skip the function of a step, so its effects are stored with it.
    this.#steps?.functions.scope?.effects.push(effect);
  };

  /** Resolves when the checkpoints and progress reports so far are written or have failed. */
  async flush(): Promise<void> {
    await this.#lastWrite.catch(() => undefined);
  }

  get isLastAttempt(): boolean {
    return this.#task.isLastAttempt;
  }

  /** Whether the handler can notice an abort, through its signal or a checkpoint or step that fails. */
  get isAbortable(): boolean {
    return this.#controller !== null || this.#hasCheckpoints || this.#steps !== null;
  }

  /** Whether `interrupt` ended the attempt. */
  get isInterrupted(): boolean {
    return this.#isInterrupted;
  }

  /** Aborts the attempt because its worker is shutting down. An outcome that the handler has reached stands. */
  interrupt(reason: QuorateError): void {
    if (this.#reason !== null || (this.#hasEnded && this.#steps?.functions.isAnyRunning !== true)) return;
    this.#isInterrupted = true;
    this.abort(reason);
  }

  /** Aborts the attempt, unless the cancellation request is for an earlier task with the same ID. */
  cancel(request: string): void {
    if (cancels(request, this.#delivery.messageId)) this.abort(taskCancelled(this.id));
  }

  abort(reason: QuorateError): void {
    if (this.#reason === null) {
      this.#reason = reason;
      this.#isOver = true;
      // Before the signal, whose listeners must not start a step.
      void this.#steps?.close();
      this.#controller?.abort(reason);
      this.#onAbort?.(reason);
    }
    this[Symbol.dispose]();
  }

  [Symbol.dispose](): void {
    this.#runTimer?.cancel();
    this.#heartbeatTimer?.cancel();
  }
}

/** Prevents an unhandled rejection, which would crash the process, if the handler does not await `promise`. */
function suppressUnhandledRejection<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => undefined);
  return promise;
}
