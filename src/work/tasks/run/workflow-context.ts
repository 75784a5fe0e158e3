/** The contexts of a task handler and of a step. */

import type { Stored } from "../../../client/codec/stored.ts";
import type { CallOptions } from "../../../client/connection/store.ts";
import type { Encoded } from "../../../client/kv/codec.ts";
import type { HandlerRetry } from "../../handlers/handler-retry.ts";
import type { GroupCounts } from "../format/task/group-format.ts";
import type {
  AnyName,
  MessageArguments,
  MessageName,
  MessageValue,
  TaskMessages,
} from "../format/task/message-types.ts";
import type { TaskReference } from "../format/task/record.ts";
import type { GroupResult } from "../store/steps/group-results.ts";
import type { TaskContext } from "../store/task-context.ts";
import type { ChildOptions, ChildTaskType, TaskReceiveOptions } from "./context.ts";

/** Retries and the timeout of one step. They apply before the handler sees an error, and override the type's `steps`. */
export interface TaskStepOptions {
  /**
   * How often the function may throw or time out. The last error is stored, so the task's `attempts` do not repeat the
   * step. A crash counts only toward the task's `attempts`. Default: the type's `steps.attempts`, and without
   * that the task's `attempts` and `retry`, so **the step is retried**.
   */
  readonly attempts?: number;
  /** The backoff between the step's attempts. The type's `steps.localBackoffMs` and `steps.retryWithinLimits` decide where it waits. */
  readonly retry?: HandlerRetry;
  /**
   * Gets what the function has thrown. If it returns false, that error is final, like a `NonRetryableError`. If it throws
   * or returns a promise, the step is retried, with a warning.
   */
  retryIf?(this: void, error: unknown): boolean;
  /** Aborts the `signal` of an attempt after this many ms, and fails it with `TIMEOUT`; default: no limit. */
  readonly timeoutMs?: number;
  /**
   * Stores the step's start before its function runs, so that `patched` knows of the step even after a crash in it. It
   * costs one more write. Default: the type's `steps.recordStart`, which is true.
   */
  readonly recordStart?: boolean;
  /**
   * Whether the task's `attempts` and backoff start again when this step succeeds. Set it to false for a step that each
   * attempt adds, or the task would be retried for ever. Default: true.
   */
  readonly resetsAttempts?: boolean;
}

/**
 * What the function of every step receives. Its methods can be destructured, and called through any limiter, pool or
 * emitter. Later versions add members to this type, so do not implement it: in tests, use `mockStep` from `quorate/testing`.
 */
export interface RunningStep {
  /**
   * An idempotency key for other services. It is unique to this step, and the same in every attempt and `retry()`. Only
   * `retry({ from })` and `rewind()` change it.
   */
  readonly key: string;
  /** The task's signal. It is also aborted if the handler ends without this step. */
  readonly signal: AbortSignal;
  /** Starts at 1, and grows with each retry of the step itself. */
  readonly attempt: number;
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
  /**
   * Appends text to a stream: the first part at once, and then the parts of each 100 ms as one entry. Returns the whole
   * text once it is stored. If `parts` throws, it stores the text so far, and rejects with that error.
   *
   * It splits long text, but never a surrogate pair. If the step's signal is aborted, it drops the text that it has not
   * yet appended, and cancels `parts`. An async generator ends only at its next `yield`.
   * @throws the reason of `signal`, even if `parts` then ends without an error
   * @throws QuorateError `INVALID_ARGUMENT` if a part is not a string, or the task's streams are full
   */
  pipe(this: void, name: string, parts: AsyncIterable<string>): Promise<string>;
  /** Adds a line to the task's log, under this step's name. */
  log(this: void, ...values: unknown[]): void;
}

/** A child task, for use in its parent's handler. Each method is a step. */
export interface ChildHandle<Out, Messages extends TaskMessages = TaskMessages> extends TaskReference {
  /**
   * Waits for the child's result, like `call`.
   * @throws QuorateError `TASK_FAILED`, `TASK_CANCELLED`, `TASK_UNKNOWN`
   */
  result(this: void): Promise<Out>;
  /**
   * Sends the child a message, exactly once.
   * @throws QuorateError `TASK_FINISHED`, `TASK_UNKNOWN`
   */
  send<Name extends string>(
    this: void,
    name: MessageName<Messages, Name>,
    ...message: MessageArguments<Messages, Name, []>
  ): Promise<void>;
  /** Cancels the child, unless it has finished. */
  cancel(this: void): Promise<void>;
}

/** A member to add: its input, and the options of a child. */
export interface GroupItem<In> extends ChildOptions {
  readonly input: In;
}

/** Any number of tasks of one type, which a handler adds and waits for together. Its methods can be destructured. */
export interface TaskGroup<In, Out = unknown> {
  /**
   * Submits each item that `read` returns exactly once, and returns their number. It is one step, and `read` is its
   * function. `read` returns up to 10,000 items and 14 MiB. If one is invalid, none is submitted.
   *
   * Calls of `add` in different groups may have the same name.
   * @throws what `read` throws; QuorateError `INVALID_ARGUMENT` for an invalid item; `FAILED_PRECONDITION` after `cancel`
   */
  add(
    this: void,
    name: string,
    read: (step: RunningStep) => readonly GroupItem<In>[] | PromiseLike<readonly GroupItem<In>[]>,
    options?: TaskStepOptions,
  ): Promise<number>;
  /**
   * Waits until no member is unfinished, without occupying the worker, and returns the counts of all members so far.
   * It does not throw if some have failed. Await each `add` first. More can be added afterwards.
   *
   * In a race, a group that has settled in time wins. If no worker of the parent saw when it settled, a message that
   * may have come first wins. Against a sleep or timeout that is over, the parent reads the members' keys to find when
   * the last one finished. Members that have expired or were deleted do not count then.
   */
  settled(this: void): Promise<GroupCounts>;
  /**
   * Yields the results of the done members, in the order in which they were added. It reads them in pages, and works only
   * inside a step, because a replay could read others.
   * @throws QuorateError `TASK_UNKNOWN` if a done member has expired or was deleted; `RESULT_NOT_STORED`;
   * `INVALID_ARGUMENT` outside a step
   */
  results(this: void, options?: CallOptions): AsyncGenerator<GroupResult<Stored<Out>>, void, undefined>;
  /**
   * Stops the members, as the parent's cancellation would. It is a step, and does not wait for them: `settled` does.
   * It is final: an unfinished or later `add`, and `retryFailed`, are refused.
   */
  cancel(this: void): Promise<void>;
}

/** The name and the value of the member that has won a race. */
export type RaceResult<Members> = {
  [Name in keyof Members]: { readonly winner: Name; readonly value: Awaited<Members[Name]> };
}[keyof Members];

/**
 * What every task handler receives. Its methods can be destructured. Later versions add members to this type, so do not
 * implement it: in tests, use `mockTask` from `quorate/testing`.
 *
 * After a wait or a failure the handler restarts from the top, and finished steps return their stored results. Steps are
 * matched by name, and repeated names by the order of their calls.
 *
 * Race steps and waits with `race`. `Promise.race` works on them too, but if a member is an async function
 * or a nested `Promise.all`, the task cannot see what has lost. A losing `receive` can then still take a message, a
 * losing step can run again, and a losing wait can suspend the task during work outside steps, which is then repeated.
 *
 * @typeParam State the checkpoint state.
 * @typeParam Messages the type of the option `messages`, which types `receive` and `receiveRequest`.
 */
export interface RunningTask<State = unknown, Messages extends TaskMessages = TaskMessages> extends TaskContext<State> {
  /**
   * Runs `run` and stores its result, unless the step has finished before. Returns the result as it is stored.
   *
   * If a step throws, the steps that are still running finish before the attempt fails. If the handler catches the
   * error and continues with another step or a wait, later runs get a copy with its `name`, `code`, `cause` and up to
   * 4 KiB of properties that are plain data. `instanceof` holds for built-in classes, `QuorateError`,
   * `NonRetryableError` and the classes in the type's option `errors`.
   *
   * When the handler returns, the task first stores the steps that it has left running. It does not wait for those that
   * have lost a race or that an async function awaits, but aborts their `signal`. If a step has failed and nothing
   * has handled its promise, the task fails with that error.
   *
   * A `snooze()` in `run` suspends the task, and then repeats the step without using an attempt.
   *
   * After a suspension or a return, the run's unfinished and later steps stay pending, except that a running step
   * rejects if its function throws. After any other end, they all reject.
   *
   * Exceeding a limit fails the task, whatever the handler catches.
   *
   * A `catch` callback that runs after the handler has returned can start no step.
   * @throws what `run` throws; QuorateError `INVALID_ARGUMENT` inside another step
   */
  step<T>(
    this: void,
    name: string,
    run: (step: RunningStep) => T | PromiseLike<T>,
    options?: TaskStepOptions,
  ): Promise<Stored<T>>;
  /**
   * Waits for a number of ms or until a date, without occupying the worker. A negative duration or a date in the past is
   * over at once. The end is stored when the sleep starts, so another value in a replay does not move it.
   */
  sleep(
    this: void,
    name: string,
    msOrDate: number | Date,
    options?: { readonly resetsAttempts?: boolean },
  ): Promise<void>;
  /** Waits for the next message that `TaskHandle.send` has sent under this name, without occupying the worker. */
  receive<T = unknown, Name extends string = AnyName>(
    this: void,
    name: MessageName<Messages, Name>,
    options?: { readonly timeoutMs?: never; readonly timeoutAt?: never; readonly resetsAttempts?: boolean },
  ): Promise<MessageValue<Messages, Name, T>>;
  /** Returns null if no message arrives in time. */
  receive<T = unknown, Name extends string = AnyName>(
    this: void,
    name: MessageName<Messages, Name>,
    options: TaskReceiveOptions,
  ): Promise<MessageValue<Messages, Name, T> | null>;
  /** Like `receive`, but returns a request whose reply `TaskHandle.request` waits for. */
  receiveRequest<Value = unknown, Reply = unknown, Name extends string = AnyName>(
    this: void,
    name: MessageName<Messages, Name>,
    options?: { readonly timeoutMs?: never; readonly timeoutAt?: never; readonly resetsAttempts?: boolean },
  ): Promise<TaskRequest<MessageValue<Messages, Name, Value>, Reply>>;
  /** Returns null if no request arrives in time. */
  receiveRequest<Value = unknown, Reply = unknown, Name extends string = AnyName>(
    this: void,
    name: MessageName<Messages, Name>,
    options: TaskReceiveOptions,
  ): Promise<TaskRequest<MessageValue<Messages, Name, Value>, Reply> | null>;
  /**
   * Submits a child task exactly once and waits for its result, without occupying the worker. The child's `keepMs`
   * matters only if it finishes while this task is `failed`. This task fails if the child's result would exceed its
   * limit on results.
   *
   * The child starts eagerly on a free worker of this client if it is the parent's only open call, and the parent is
   * under no concurrency or rate limit, and not in its last attempt.
   * @throws QuorateError `TASK_FAILED`, `TASK_CANCELLED`; `TASK_UNKNOWN` if the child was purged
   */
  call<In, Out>(
    this: void,
    name: string,
    type: ChildTaskType<In, Out>,
    input: NoInfer<In>,
    options?: ChildOptions,
  ): Promise<Out>;
  /**
   * Waits for the first of several steps, waits or races, and returns its value or throws its error. Unless it is awaited
   * again, a loser takes no message, is not retried, and does not run again after a crash. A losing step or child is
   * not aborted.
   *
   * A waiting message wins against a sleep or timeout that is over when it begins.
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
  spawn<In, Out, ChildMessages extends TaskMessages = TaskMessages>(
    this: void,
    name: string,
    type: ChildTaskType<In, Out, ChildMessages>,
    input: NoInfer<In>,
    options?: ChildOptions,
  ): Promise<ChildHandle<Out, ChildMessages>>;
  /**
   * Returns the task's group of this name, for a job with any number of tasks of one type. The members inherit the task's
   * labels, and are cancelled with it. The group outlasts `continueWith`. A task has up to 100 groups.
   *
   * A done member that has returned a value is kept while its parent is unfinished or failed, for up to about 14 days.
   * A parent that succeeds first gives its done members the usual day, with one more write for each. Listings then sort
   * them by that time. Those of a cancelled parent, and those that finish later, stay until they are a day old and a
   * worker of their type runs.
   * @param name up to 64 bytes
   */
  group<In, Out = unknown>(this: void, name: string, type: ChildTaskType<In, Out>): TaskGroup<In, Out>;
  /**
   * Registers a step that runs if the task is cancelled, even while it is suspended. Call it before the step that it
   * undoes. A worker replays the handler and then runs these steps in reverse order, by default with the attempts of any
   * step, but at least 5. If one fails for good, the others run and the task fails. `retry()` then repeats only those that failed.
   *
   * To compensate a failure too, pass the same name and the same function object to `step` in the `catch` block. The
   * cleanup then does not run if that step has succeeded, and otherwise uses its `key`.
   *
   * `run` has the `AsyncLocalStorage` context of this call. A transaction that ends before the cleanup must not enclose it.
   *
   * Each step in `catch` that shares a function stands for one cleanup: the latest that has none yet. A step that
   * succeeds uses up its cleanup, so a
   * loop must register it in each round. If a later step or child has the name of one before that step, the
   * cancellation warns with `QUORATE_CLEANUP_SKIPPED` and the task's ID. A `publish` or `append` does not count, and a
   * later cleanup of the same name prevents the warning.
   */
  onCancel(this: void, name: string, run: (step: RunningStep) => unknown, options?: TaskStepOptions): void;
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
   * Returns whether the task has stored a step, wait or child of this name, even one that has not finished. After a deploy
   * without a guard, `task.patched("x") || task.hasStep("x")` guards an added step, and `task.hasStep("x")` a removed one.
   * A name gives the same result in every run, until `continueWith`.
   */
  hasStep(this: void, name: string): boolean;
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

/** Runs a task. The result is stored with its types, or with the type's codec. `State` is the type of its checkpoints. */
export type RunningTaskHandler<In, Out, State = unknown, Messages extends TaskMessages = TaskMessages> = (
  input: In,
  task: RunningTask<State, Messages>,
) => Promise<Out> | Out;
