/** A handle to a task, available to any process that knows the task's ID. */

import { checkOptions } from "../../../shared/arguments/check.ts";
import { resultNotStored } from "../../../shared/arguments/result.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import type { CallOptions } from "../../connection/store.ts";
import { hasCode, OperationContext, tryOnceIfZeroTimeout } from "../../context/operation-context.ts";
import { decodeJson } from "../../kv/codec.ts";
import { listAndWatch } from "../../kv/list-and-watch.ts";
import { comparison, getOp, rangeAt } from "../../kv/requests.ts";
import { clusterContext } from "../../session/cluster-context.ts";
import { attemptCountOf } from "../queue/attempt-count.ts";
import { cancelTask } from "./changes/cancel.ts";
import { sendMessage, type TaskMessageOptions, type TaskMessageSent } from "./changes/mailbox.ts";
import { REMOVE, removeTask, type TaskRemoveOptions } from "./changes/remove.ts";
import { type RescheduleOptions, rescheduleTask } from "./changes/reschedule.ts";
import { RETRY, retryTask, type TaskRetryOptions } from "./changes/retry.ts";
import { readTimeline, type TaskTimeline } from "./listing/timeline.ts";
import { taskCancelled, taskFailed, taskUnknown } from "./state/errors.ts";
import { blockingKeys } from "./state/location.ts";
import { decodeRecord, type History, type TaskRecord, type TaskWait } from "./state/record.ts";
import type { AttemptFailure } from "./state/task-error.ts";
import { currentDueAt, currentWaits } from "./store/current-waits.ts";
import type { TaskReference } from "./store/dependencies.ts";
import { readFinishedHistory, readInput, readOpenHistory } from "./store/history.ts";
import { readResult, withResult } from "./store/outcome.ts";
import type { TaskTypeContext } from "./store/type-context.ts";

/**
 * A task's state. A `blocked` task is waiting for dependencies or per-key limits. A `waiting` task is waiting for a
 * worker, for a delay or retry backoff to end, or for what `waitingFor` lists (at most 16 waits). `reason` describes why the last attempt failed.
 */
export type TaskStatus<Out> =
  | { readonly state: "blocked"; readonly by: "dependencies" | "limits" }
  | {
      readonly state: "waiting";
      readonly attempts: number;
      readonly progress: unknown;
      readonly reason?: string;
      readonly waitingFor?: readonly TaskWait[];
    }
  | { readonly state: "running"; readonly attempts: number; readonly progress: unknown; readonly reason?: string }
  /** If the result could not be stored, reading `result` throws `RESULT_NOT_STORED`, and `resultError` says why. */
  | { readonly state: "done"; readonly attempts: number; readonly result: Out; readonly resultError?: string }
  | { readonly state: "failed"; readonly attempts: number; readonly reason: string }
  | { readonly state: "cancelled" };

/** A task's status with its history. Times are Unix milliseconds by the clock of the client that recorded them. */
export type TaskDetails<Out, In = unknown> = TaskStatus<Out> &
  TaskTimeline & {
    /** Absent if the task is done or cancelled and its input exceeded 4 KiB of JSON. */
    readonly input?: In;
    readonly submittedAt?: number;
    /** When a waiting task's delay, backoff or first wait ends. */
    readonly dueAt?: number;
    /** When the last finished attempt started. */
    readonly startedAt?: number;
    readonly finishedAt?: number;
    /**
     * Failed attempts, oldest first. An attempt whose worker crashed has no entry. Each error has its stack and causes,
     * truncated to 8 KiB. Beyond 48 KiB in total, the first and the latest remain.
     */
    readonly errors: readonly AttemptFailure[];
    /** The task's dependencies. A done or cancelled task retains the first 128 KiB of the list. */
    readonly after: readonly TaskReference[];
  };

const STATUS = { ...is.READ, details: is.boolean };

/** Awaits, inspects or cancels a task submitted by any process. */
export class TaskHandle<Out, In = unknown> implements TaskReference {
  readonly type: string;
  readonly id: string;
  /** True if a task with this ID already existed, or the submission replaced a debounced task. */
  readonly duplicate: boolean;
  readonly #typeContext: TaskTypeContext;

  /** @internal Use `TaskType.submit()` or `TaskType.handle()`. */
  constructor(typeContext: TaskTypeContext, id: string, duplicate: boolean) {
    this.#typeContext = typeContext;
    this.type = typeContext.type;
    this.id = id;
    this.duplicate = duplicate;
  }

  /**
   * Waits for the handler's result. A client's waiters share one watch per task type. The message of `TASK_FAILED`
   * gives the reason, and its `cause` the handler's last error.
   * @throws QuorateError `TASK_FAILED`, `TASK_CANCELLED`, `TASK_UNKNOWN`, `RESULT_NOT_STORED`; `INVALID_VALUE` if this
   * client lacks the result's codec
   */
  async result(options?: CallOptions): Promise<Out> {
    options = checkOptions("task.result", options, is.CALL);
    const { store, keys, codec, completionWatcherFor } = this.#typeContext;
    using ctx = new OperationContext(store.clock, tryOnceIfZeroTimeout(options));
    if (options.timeoutMs === 0 && (await this.#read(ctx.callOptions())).record.state === "open") ctx.beforeBlocking();
    const record = await completionWatcherFor(this.type).waitFor(this.id, ctx);
    if (record.state === "failed") {
      // Report the failure even if its cause cannot be read.
      const history = await this.#history(record, ctx).catch(() => null);
      const last = history?.errors?.find(({ attempt }) => attempt === record.attempts);
      throw taskFailed(this.id, record.reason, last?.error);
    }
    if (record.state === "cancelled") throw taskCancelled(this.id);
    const stored = await readResult(store, keys, this.id, record, ctx.callOptions());
    const description = `the result of task ${this.id}`;
    if ("problem" in stored) throw resultNotStored(description, stored);
    return (await codec.read(stored.result, description)) as Out;
  }

  /**
   * Returns the task's status with its input, timestamps, errors, dependencies and steps.
   * @throws QuorateError `TASK_UNKNOWN`
   */
  // `Input` keeps handles with different input types assignable to each other. `Result` lets a stub omit the details.
  status<Input extends In = In, Result = TaskDetails<Out, Input>>(
    options: CallOptions & { readonly details: true },
  ): Promise<NoInfer<Result>>;
  /**
   * Returns the task's current status.
   * @throws QuorateError `TASK_UNKNOWN`
   */
  status(options?: CallOptions & { readonly details?: boolean }): Promise<TaskStatus<Out>>;
  async status(options?: CallOptions & { readonly details?: boolean }): Promise<TaskStatus<Out>> {
    const { details = false, ...call } = checkOptions("task.status", options, STATUS);
    for (;;) {
      const { record, kv } = await this.#read(call);
      const status = await this.#status(record, kv, call);
      if (status === null) continue;
      if (!details) return status;
      const detailed = await this.#withDetails(status, record, call);
      if ((await this.#read(call)).kv.modRevision === kv.modRevision) return detailed;
    }
  }

  /**
   * Submits a failed task again with the same ID and input. Its attempts and errors are reset, and its finished steps
   * are kept. It keeps its priority, key, attempt limit and dependencies, but not its checkpoint, `affinity`, `delayMs`
   * or `queueMs`. A failed child is retried with its own finished steps.
   * @returns false if the task is not in the `failed` state
   * @throws QuorateError `TASK_UNKNOWN`; `INVALID_ARGUMENT` if its input was not retained, or it has no step `from`
   */
  async retry(options?: TaskRetryOptions): Promise<boolean> {
    const checked = checkOptions("task.retry", options, RETRY);
    const { from: _, ...call } = checked;
    return await this.#orFromInbox(call, () => retryTask(this.#typeContext, this.id, checked));
  }

  /**
   * Sends a message that the handler takes with `receive(name)`. It is kept until then, or until the task finishes. An
   * `id` that the task has already been sent, under any name, is ignored and gives `{ duplicate: true }`. The task must
   * have been submitted.
   * @throws QuorateError `TASK_UNKNOWN`, `TASK_FINISHED`; `INVALID_ARGUMENT` if a limit is exceeded; `OUTCOME_UNKNOWN`,
   * after which you should send it again with the same `id`
   */
  send(name: string, value?: unknown, options?: TaskMessageOptions): Promise<TaskMessageSent> {
    return sendMessage(this.#typeContext, this.id, { name, value, options }, (ctx, run) => this.#orFromInbox(ctx, run));
  }

  /**
   * Deletes a done, failed or cancelled task with its result, which frees its ID. To remove an unfinished task, cancel it
   * first.
   * @returns false if there is no finished task with this ID, or it is not in the given `state`
   */
  async remove(options?: TaskRemoveOptions): Promise<boolean> {
    const { state, ...call } = checkOptions("task.remove", options, REMOVE);
    using ctx = clusterContext(this.#typeContext.store, call);
    return await removeTask(this.#typeContext, this.id, state, ctx);
  }

  async #withDetails(status: TaskStatus<Out>, record: TaskRecord, options: CallOptions): Promise<TaskDetails<Out>> {
    using ctx = new OperationContext(this.#typeContext.store.clock, options);
    const history = await this.#history(record, ctx);
    const { submittedAt, startedAt, finishedAt, errors = [], after = [] } = history;
    const dueAt = record.state === "open" && status.state === "waiting" ? currentDueAt(record, status) : undefined;
    const times = Object.entries({ submittedAt, dueAt, startedAt, finishedAt }).filter(([, at]) => at !== undefined);
    const retained = await readInput(this.#typeContext, history, ctx);
    // A copy would read a result that was not stored.
    return Object.assign(status, {
      ...(retained && { input: await this.#typeContext.codec.inspect(retained.input) }),
      ...Object.fromEntries(times),
      errors,
      after,
      ...(await readTimeline(this.#typeContext, this.id, record, history, ctx)),
    });
  }

  async #history(record: TaskRecord, ctx: OperationContext): Promise<History> {
    if (record.state === "open") return await readOpenHistory(this.#typeContext, this.id, record, ctx);
    return await readFinishedHistory(this.#typeContext, this.id, record, ctx);
  }

  /** Returns null if the record has changed since it was read. */
  async #status(record: TaskRecord, kv: KeyValue, options: CallOptions): Promise<TaskStatus<Out> | null> {
    const { store, keys, layout, codec } = this.#typeContext;
    switch (record.state) {
      case "open":
        break;
      case "done": {
        const stored = await readResult(store, keys, this.id, record, options);
        const fields = { state: "done", attempts: record.attempts } as const;
        return (await withResult(fields, this.id, stored, (result) => codec.inspect(result))) as TaskStatus<Out>;
      }
      default:
        return record;
    }
    const blocking = blockingKeys(this.#typeContext, this.id, record);
    const success = [
      getOp(layout.claim(record.lane, record.token), { keysOnly: true }),
      getOp(layout.attempts(record.token)),
      getOp(keys.progress(this.id)),
      ...blocking.map(({ key }) => getOp(key, { keysOnly: true })),
    ];
    const compare = [comparison(kv.key, { modRevision: kv.modRevision })];
    const { succeeded, responses } = await store.txn({ compare, success, failure: [] }, options);
    if (!succeeded) return null;
    const [claim, attemptCount, progress, ...found] = success.map((_, at) => rangeAt(responses, at).kvs[0]);
    const blocked = blocking.find((_, at) => found[at] !== undefined);
    if (blocked !== undefined) return { state: "blocked", by: blocked.waitsFor };
    return {
      state: claim === undefined ? "waiting" : "running",
      // A first attempt can be running before it is counted.
      attempts: Math.max(attemptCountOf(attemptCount), claim === undefined ? 0 : 1),
      progress: progress === undefined ? null : await codec.inspect(decodeJson(progress.key, progress.value)),
      ...(record.reason === undefined ? {} : { reason: record.reason }),
      ...(claim === undefined && (await currentWaits(this.#typeContext, this.id, record, options))),
    };
  }

  /** Yields the latest progress value, then updates until the task finishes. Intermediate values may be skipped. */
  async *progress(options: Pick<CallOptions, "signal"> = {}): AsyncGenerator<unknown, void, undefined> {
    const { signal } = checkOptions("task.progress", options, is.SIGNAL);
    const { store, keys } = this.#typeContext;
    const end = new AbortController();
    using ctx = new OperationContext(store.clock, signal === undefined ? {} : { signal });
    ctx.signal.addEventListener("abort", () => end.abort(), { once: true });
    const [progress, record] = [keys.progress(this.id), keys.record(this.id)];
    // The record determines when the task has finished. It is written in the same revision that deletes the progress
    // key.
    const ended = this.result({ signal: end.signal }).then(
      () => end.abort(),
      () => end.abort(),
    );
    try {
      for await (const { events } of listAndWatch(store, { key: progress, rangeEnd: "" }, { signal: end.signal })) {
        for (const { type, kv } of events) {
          if (type === "delete") return;
          yield await this.#typeContext.codec.inspect(decodeJson(record, kv.value));
        }
      }
    } finally {
      end.abort();
      await ended;
    }
  }

  /**
   * Cancels the task: immediately if it is not running, otherwise by aborting the handler's signal. Its unfinished
   * children are cancelled too.
   * @returns false if the task had already finished
   */
  async cancel(options?: CallOptions): Promise<boolean> {
    using ctx = clusterContext(this.#typeContext.store, checkOptions("task.cancel", options, is.CALL));
    return await this.#orFromInbox(ctx, () => cancelTask(this.#typeContext, this.id, ctx));
  }

  /**
   * Changes the delay or priority of a task that is blocked or waiting, even for a retry. Its dependencies and per-key
   * limits still apply. A postponed task gives up its `perKey` slot, unless it is waiting for a retry.
   * @returns false if the task is running, is being cancelled or has finished, or for `delayMs` if it is suspended
   * @throws QuorateError `TASK_UNKNOWN`
   */
  async reschedule(options: RescheduleOptions): Promise<boolean> {
    return await this.#orFromInbox(options, () => rescheduleTask(this.#typeContext, this.id, options));
  }

  /** Repeats `run` if the task was unknown, because it may have been in the store's inbox. */
  async #orFromInbox<T>(call: CallOptions | OperationContext, run: () => Promise<T>): Promise<T> {
    try {
      return await run();
    } catch (error) {
      const inbox = this.#typeContext.store.databaseServer?.inbox;
      if (inbox === undefined || !hasCode(error, "TASK_UNKNOWN")) throw error;
      await inbox.flush(this.type, [this.id], call instanceof OperationContext ? call.callOptions() : call);
      return await run();
    }
  }

  #read(options: CallOptions): Promise<{ readonly record: TaskRecord; readonly kv: KeyValue }> {
    const { store, keys } = this.#typeContext;
    const key = keys.record(this.id);
    return this.#orFromInbox(options, async () => {
      const { responses } = await store.txn({ compare: [], success: [getOp(key)], failure: [] }, options);
      const kv = rangeAt(responses, 0).kvs[0];
      if (kv === undefined) throw taskUnknown(this.id);
      return { record: decodeRecord(key, kv.value), kv };
    });
  }
}
