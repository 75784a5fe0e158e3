/** The public types of durable steps. `docs/internals/steps.md` explains how they work. */

import type { SubmitOptions } from "../store/options.ts";
import type { TaskContext } from "./attempt-context.ts";

/**
 * What the function of a step receives.
 * @deprecated Use `RunningStep`. This type stays, but gains no members.
 */
export interface TaskStepContext {
  /**
   * An idempotency key for other services. It is unique to this step, and the same in every attempt and `retry()`. Only
   * `retry({ from })` and `rewind()` change it.
   */
  readonly key: string;
  /** The task's signal. It is also aborted if the handler ends without this step. */
  readonly signal: AbortSignal;
}

/** Options of `RunningTask.receive`. */
export interface TaskReceiveOptions {
  /** How long to wait, in ms from the first time that the handler reaches this call; default: no limit. */
  readonly timeoutMs?: number;
  /** Whether the task's `attempts` and backoff start again when this wait ends. Default: true. */
  readonly resetsAttempts?: boolean;
}

/** Options of a child task. */
export type ChildOptions = Pick<SubmitOptions, "attempts" | "priority" | "delayMs" | "affinity" | "key">;

/** A task type, as returned by `q.tasks.define()` or `q.tasks.type()`. */
export interface ChildTaskType<In, Out> {
  readonly name: string;
  submit(input: In): Promise<{ result(): Promise<Out> }>;
}

/**
 * The context passed to a task handler. After a wait or a failure the handler restarts from the top, and finished steps
 * return their stored results. Steps are matched by name, and repeated names by the order of their calls.
 *
 * Race steps and waits with `RunningTask.race`. `Promise.race` works on them too, but if a member is an async function
 * or a nested `Promise.all`, the task cannot see what has lost. A losing `receive` can then still take a message, a
 * losing step can run again, and a losing wait can suspend the task during work outside steps, which is then repeated.
 * @deprecated Use `RunningTask`. This type stays, but gains no members.
 */
export interface DurableContext<State = unknown> extends TaskContext<State> {
  /**
   * Runs `run` and stores its result, unless the step has finished before. Returns the result as it is stored.
   *
   * If a step throws, the steps that are still running finish before the attempt fails. If the handler catches the
   * error and continues with another step or a wait, later runs get a copy with its `name`, `code`, `cause` and up to
   * 4 KiB of properties that are plain data. `instanceof` holds for built-in classes, `QuorateError`,
   * `NonRetryableError` and the classes in the type's option `errors`.
   *
   * When the handler returns, the task first stores the steps that it has left running. It does not wait for those that
   * have lost a race or that an async function awaits, but aborts their `signal`.
   *
   * After a suspension or a return, the run's unfinished and later steps stay pending, except that a running step
   * rejects if its function throws. After any other end, they all reject.
   *
   * Exceeding a limit fails the task, whatever the handler catches.
   * @throws what `run` throws; QuorateError `INVALID_ARGUMENT` inside another step
   */
  step<T>(this: void, name: string, run: (step: TaskStepContext) => T | PromiseLike<T>): Promise<T>;
  /** Waits for `ms`, without occupying the worker. A negative duration is over at once. */
  sleep(this: void, name: string, ms: number, options?: { readonly resetsAttempts?: boolean }): Promise<void>;
  /** Waits for the next message that `TaskHandle.send` has sent under this name, without occupying the worker. */
  receive<T = unknown>(
    this: void,
    name: string,
    options?: { readonly timeoutMs?: never; readonly resetsAttempts?: boolean },
  ): Promise<T>;
  /** Returns null if no message arrives in time. */
  receive<T = unknown>(this: void, name: string, options: TaskReceiveOptions): Promise<T | null>;
  /**
   * Submits a child task exactly once and waits for its result, without occupying the worker. The child's `keepMs`
   * matters only if it finishes while this task is `failed`. This task fails if the child's result would exceed its
   * limit on results.
   * @throws QuorateError `TASK_FAILED`, `TASK_CANCELLED`; `TASK_UNKNOWN` if the child was purged
   */
  call<In, Out>(
    this: void,
    name: string,
    type: ChildTaskType<In, Out>,
    input: NoInfer<In>,
    options?: ChildOptions,
  ): Promise<Out>;
}
