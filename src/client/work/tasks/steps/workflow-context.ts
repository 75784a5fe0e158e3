/**
 * The contexts of a task handler and of a step. Applications implement the older types in their tests, so only
 * `RunningTask` and `RunningStep` may gain members. Add one by extending `AddedMethods<{ name(): Result }>`.
 */

import type { AddedMethods } from "../../../../shared/arguments/added-methods.ts";
import type { Encoded } from "../../../kv/codec.ts";
import type { HandlerArgument } from "../../handler-argument.ts";
import type { HandlerRetry } from "../../handler-retry.ts";
import type { TaskReference } from "../state/record.ts";
import type { ChildOptions, ChildTaskType, DurableContext, TaskReceiveOptions, TaskStepContext } from "./context.ts";
import type { InfoMethods } from "./task-info.ts";

/** Retries and the timeout of one step. They apply before the handler sees an error, and override the type's `steps`. */
export interface TaskStepOptions {
  /**
   * How often the function may throw or time out. The last error is stored, so the task's `attempts` do not repeat the
   * step. A crash counts only toward the task's `attempts`. Default: the type's `steps.attempts`. Without that, the step
   * has no retries of its own, or 5 attempts if `retry` is set.
   * From `defaults: "0.6"` on, the default is `"inherit"`: **the step is retried**, with its task's `attempts` and `retry`.
   */
  readonly attempts?: number;
  /** The backoff between the step's attempts. The type's `steps.localBackoffMs` and `steps.retryWithinLimits` decide where it waits. */
  readonly retry?: HandlerRetry;
  /** Gets what the function has thrown. If it returns false, that error is final, like a `NonRetryableError`. */
  retryIf?(this: void, error: unknown): boolean;
  /** Aborts the `signal` of an attempt after this many ms, and fails it with `TIMEOUT`; default: no limit. */
  readonly timeoutMs?: number;
  /**
   * Stores the step's start before its function runs, so that `patched` knows of the step even after a crash in it. It
   * costs one more write. Default: false.
   * From `defaults: "0.6"` on, the default is `true`.
   */
  readonly recordStart?: boolean;
  /**
   * Whether the task's `attempts` and backoff start again when this step succeeds. Set it to false for a step that each
   * attempt adds, or the task would be retried for ever. Default: true.
   */
  readonly resetsAttempts?: boolean;
}

/**
 * What the function of a step receives, with the number of its attempt.
 * @deprecated Use `RunningStep`. This type stays, but gains no members.
 */
export interface TaskStepAttempt extends TaskStepContext {
  /** Starts at 1, and grows with each retry of the step itself. */
  readonly attempt: number;
}

/**
 * A step's context with its effects and outputs. Its methods can be destructured, and called through any limiter, pool or emitter.
 * @deprecated Use `RunningStep`. This type stays, but gains no members.
 */
export interface WorkflowStepContext extends TaskStepAttempt {
  /**
   * Adds a write that is stored with this step, and commits with the task's result. It is discarded if this attempt of
   * the step fails.
   * @throws QuorateError `INVALID_ARGUMENT` after the step has succeeded
   */
  effect(this: void, key: string, value: Encoded): void;
  /** Sets a value that `TaskHandle.published` reads. Rejects after this attempt of the step has failed. */
  publish(this: void, name: string, value: unknown): Promise<void>;
  /** Like `publish`, for a stream that `TaskHandle.stream` reads. A step that runs again appends its values again. */
  append(this: void, name: string, value: unknown): Promise<void>;
  /** Adds a line to the task's log, under this step's name. */
  log(this: void, ...values: unknown[]): void;
}

/** A child task, for use in its parent's handler. Each method is a step. */
export interface ChildHandle<Out> extends TaskReference {
  /**
   * Waits for the child's result, like `call`.
   * @throws QuorateError `TASK_FAILED`, `TASK_CANCELLED`, `TASK_UNKNOWN`
   */
  result(this: void): Promise<Out>;
  /**
   * Sends the child a message, exactly once.
   * @throws QuorateError `TASK_FINISHED`, `TASK_UNKNOWN`
   */
  send(this: void, name: string, value?: unknown): Promise<void>;
  /** Cancels the child, unless it has finished. */
  cancel(this: void): Promise<void>;
}

/** The name and the value of the member that has won a race. */
export type RaceResult<Members> = {
  [Name in keyof Members]: { readonly winner: Name; readonly value: Awaited<Members[Name]> };
}[keyof Members];

/**
 * The context passed to a task handler. Its methods can be destructured.
 * @deprecated Use `RunningTask`. This type stays, but gains no members.
 */
export interface WorkflowContext<State = unknown> extends DurableContext<State> {
  /** Runs `run` and stores its result, unless the step has finished before. See `DurableContext.step`. */
  step<T, Use extends string = "call">(
    this: void,
    name: string,
    run: (step: HandlerArgument<RunningStep, Use>) => T | PromiseLike<T>,
    options?: TaskStepOptions,
  ): Promise<T>;
  /**
   * Waits for the first of several steps, waits or races, and returns its value or throws its error. Unless it is awaited
   * again, a loser takes no message, is not retried, and does not run again after a crash. A losing step or child is
   * not aborted.
   * @throws QuorateError `INVALID_ARGUMENT` for any other promise, such as that of an async function
   */
  race<const Members extends readonly Promise<unknown>[]>(
    this: void,
    members: Members,
  ): Promise<Awaited<Members[number]>>;
  /** Also returns the name of the winner. */
  race<Members extends Readonly<Record<string, Promise<unknown>>>>(
    this: void,
    members: Members,
  ): Promise<RaceResult<Members>>;
  /** Submits a child task exactly once, like `call`, and returns its handle without waiting for its result. */
  spawn<In, Out>(
    this: void,
    name: string,
    type: ChildTaskType<In, Out>,
    input: NoInfer<In>,
    options?: ChildOptions,
  ): Promise<ChildHandle<Out>>;
  /**
   * Registers a step that runs if the task is cancelled, even while it is suspended. Call it before the step that it
   * undoes. A worker replays the handler and then runs these steps in reverse order, by default with 5 attempts each.
   */
  onCancel<Use extends string = "call">(
    this: void,
    name: string,
    run: (step: HandlerArgument<RunningStep, Use>) => unknown,
    options?: TaskStepOptions,
  ): void;
  /**
   * Ends this run, and starts the handler again with a new input and no steps or checkpoint. The task keeps its ID,
   * unreceived messages, published values, streams and deadline, and commits its effects. No later step runs, even
   * in `catch` or `finally`. An input that is invalid, or exceeds 14 MiB, fails the task.
   */
  continueWith(this: void, input: unknown): Promise<never>;
  /**
   * Marks a change to the handler. Returns false for a task that had already passed this point without the marker, and
   * true for any other. A name gives the same result in every run, until `continueWith`.
   */
  patched(this: void, name: string): boolean;
  /**
   * Adds a line to the log that `TaskHandle.logs` and the dashboard show. The values are joined with spaces, objects as
   * JSON. A replay adds no line, nor does a run that has ended. A task keeps its latest lines, up to 128 KiB.
   */
  log(this: void, ...values: unknown[]): void;
  /** Sets a value that `TaskHandle.published` reads. It is a step itself. Inside a step, use `step.publish`. */
  publish(this: void, name: string, value: unknown): Promise<void>;
  /**
   * Appends a value to a stream that `TaskHandle.stream` reads. It is a step itself, and appends exactly once. Inside a
   * step, use `step.append`.
   */
  append(this: void, name: string, value: unknown): Promise<void>;
}

/** A request that the handler has received. Answer it once, outside any step and before `continueWith`. */
export interface TaskRequest<Value = unknown, Reply = unknown> {
  /** The caller's `id`, or a generated one. */
  readonly id: string;
  readonly value: Value;
  /**
   * Resolves the caller's `request()`. It is a step, so a replay skips it.
   * @throws QuorateError `INVALID_ARGUMENT` if the request is already answered, or the value cannot be encoded in 256 KiB
   */
  reply(this: void, value: Reply): Promise<void>;
  /** Like `reply`, but rejects the caller's `request()` with `REQUEST_REFUSED`. The handler continues. */
  refuse(this: void, reason: string): Promise<void>;
}

interface RequestMethods {
  /** Like `receive`, but returns a request whose reply `TaskHandle.request` waits for. */
  receiveRequest<Value = unknown, Reply = unknown>(
    this: void,
    name: string,
    options?: { readonly timeoutMs?: never; readonly resetsAttempts?: boolean },
  ): Promise<TaskRequest<Value, Reply>>;
  /** Returns null if no request arrives in time. */
  receiveRequest<Value = unknown, Reply = unknown>(
    this: void,
    name: string,
    options: TaskReceiveOptions,
  ): Promise<TaskRequest<Value, Reply> | null>;
}

/**
 * A `WorkflowContext` that can receive requests.
 * @deprecated Use `RunningTask`. This type stays, but gains no members.
 */
export interface WorkflowRequestContext<State = unknown> extends WorkflowContext<State>, AddedMethods<RequestMethods> {}

/**
 * What every task handler receives. Its methods can be destructured. Later versions add members to this type, so do not
 * implement it: in tests, use `mockTask` from `quorate/testing`.
 *
 * @typeParam State the checkpoint state.
 */
export interface RunningTask<State = unknown> extends WorkflowRequestContext<State>, AddedMethods<InfoMethods> {}

/**
 * What the function of every step receives. Its methods can be destructured, and called through any limiter, pool or
 * emitter. Later versions add members to this type, so do not implement it: in tests, use `mockStep` from `quorate/testing`.
 */
export interface RunningStep extends WorkflowStepContext {}
