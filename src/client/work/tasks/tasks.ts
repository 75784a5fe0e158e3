/**
 * Background tasks. One client submits a task, and workers attempt it until it finishes with a stored outcome.
 *
 *     submit ─▶ (blocked ─▶) waiting ──claim──▶ running ──▶ done | failed | cancelled      kept for `keepMs`
 *                               ▲                  │ checkpoints, progress
 *                               └──(retry, worker dies)
 *
 * A task consists of a queue message (`../queue/queue.ts`) and a record. Both change in one transaction when the task
 * is submitted and when it finishes.
 *
 * Guarantees: a submitted task finishes exactly once, unless a caller retries it. There is at most one task per ID.
 * Its result, guarded writes and effects are committed only by the worker that holds it. A checkpoint is never replaced
 * by an older one.
 *
 * Not guaranteed: that a handler runs only once. Side effects outside the store must be idempotent or check the fencing
 * token.
 */

import { checkOptions, invalidArgument } from "../../../shared/arguments/check.ts";
import { jsonValue } from "../../../shared/arguments/json.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { CallOptions } from "../../connection/store.ts";
import { tryOnceIfZeroTimeout } from "../../context/operation-context.ts";
import { type Codec, json } from "../../kv/codec.ts";
import { identifier, namePrefix } from "../../kv/names.ts";
import { OrderedIds } from "../../kv/ordered-ids.ts";
import { getOp, isAbsent, prefixRange, putOp, rangeAt } from "../../kv/requests.ts";
import type { SessionSource } from "../../session/session.ts";
import { SharedState } from "../../session/shared-state.ts";
import { sharedLeases } from "../../session/ttl-leases.ts";
import type { Destination } from "../../telemetry/attributes.ts";
import { observeDepth } from "../../telemetry/queue-depth.ts";
import { type Carrier, needsSendSpan, traceSend } from "../../telemetry/tracing.ts";
import { listNames } from "../list-names.ts";
import { Queue } from "../queue/queue.ts";
import { type ExtraOps, type MessageLocation, type SendOptions } from "../queue/sender.ts";
import type { TaskContext } from "./attempt.ts";
import { CompletionWatcher } from "./completion-watcher.ts";
import { type Blocked, type Join, type TaskReference } from "./dependencies.ts";
import { type FailedTasksOptions, removeFailed, retryFailed } from "./failed.ts";
import { TaskHandle } from "./handle.ts";
import { TASK_HEADER } from "./key-limiter.ts";
import { listTasks, type TaskListOptions, type TaskState, type TaskSummary } from "./list.ts";
import {
  SUBMIT,
  type SubmitOptions,
  TASK,
  type TaskOptions,
  type TaskSubmission,
  type ValidatedTaskOptions,
} from "./options.ts";
import { countTasks, pageOfTasks, type TaskPage, type TaskPageOptions } from "./page.ts";
import { QueueTimeouts } from "./queue-timeouts.ts";
import { encodeJson, encodeLimitKey, encodeOpen, type Job, TaskKeys } from "./record.ts";
import { parseInput } from "./schema.ts";
import { TaskWorker, type TaskWorkerOptions, WORKER } from "./task-worker.ts";
import type { TaskTypeContext } from "./type-context.ts";

export type { SubmitOptions, TaskOptions };

/**
 * Runs a task. The result is stored as JSON.
 *
 * @typeParam In the submitted input, decoded from JSON.
 * @typeParam Out the result.
 * @typeParam State the checkpoint state.
 */
export type TaskHandler<In, Out, State = unknown> = (input: In, context: TaskContext<State>) => Promise<Out> | Out;

/**
 * Extra retention time for results. Resolving a write's unknown outcome can take a while, and results must outlive that
 * delay.
 */
const RETENTION_MARGIN_MS = 60_000;
const DAY_MS = 86_400_000;
/** Maximum number of submissions that `submitAll` has in flight. */
const SUBMIT_BATCH = 1_024;

/** Encodes without validation, because `checkSubmission` has already checked the input. */
const JOB: Codec<Job> = { ...json<Job>(), encode: (job) => JSON.stringify(job) };

const sharedOrderedIds = new SharedState<OrderedIds>();
const sharedQueueTimeouts = new SharedState<QueueTimeouts>();
const sharedCompletionWatchers = new SharedState<CompletionWatcher>();

/** Submits, inspects and runs tasks of one type. `Parsed` is the output of its schema, if it has one. */
export class TaskType<In, Out, Parsed = In> {
  readonly name: string;
  readonly #destination: Destination;
  readonly #queue: Queue<Job>;
  readonly #typeContext: TaskTypeContext;
  readonly #orderedIds: OrderedIds;
  readonly #options: Partial<ValidatedTaskOptions>;
  readonly #queueTimeouts: QueueTimeouts;

  /**
   * @internal Use `q.tasks.type()`.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  constructor({ sessions, writers, completionWatcherFor }: TaskServices, name: string, options: TaskOptions) {
    options = checkOptions("task type", options, TASK);
    const { keepMs = DAY_MS, attempts = 5, maxLength = Number.POSITIVE_INFINITY } = options;
    const { store } = sessions;
    this.name = name;
    this.#destination = { system: "quorate", kind: "task", name };
    this.#options = options;
    const keys = new TaskKeys(namePrefix("task", name));
    // The queue has no attempt limit, because the worker enforces it: a task that fails too often leaves a record, not
    // a dead letter.
    const limits = { attempts: Number.POSITIVE_INFINITY, maxLength };
    const owner = { kind: "task", lastAttempt: attempts, backlogPrefixes: [keys.blockedMessages, keys.allKeyed] };
    this.#queue = new Queue<Job>(sessions, writers, name, JOB, limits, owner);
    this.#orderedIds = sharedOrderedIds.get(store, name, () => new OrderedIds(store));
    const resultLeases = sharedLeases(store, keys.records, keepMs, RETENTION_MARGIN_MS);
    this.#typeContext = {
      type: name,
      store,
      layout: this.#queue.layout,
      keys,
      resultLeases,
      completionWatcherFor,
      enqueue: this.#enqueue.bind(this),
    };
    this.#queueTimeouts = sharedQueueTimeouts.get(store, name, () => new QueueTimeouts(store, keys));
    observeDepth(store, this.#destination, this);
  }

  /**
   * Submits a task.
   * @throws QuorateError `QUEUE_FULL`; `OUTCOME_UNKNOWN`, after which you should submit the task again with the same
   * `id`
   */
  submit(input: In, options: SubmitOptions = {}): Promise<TaskHandle<Out>> {
    return this.submitWith(input, options, { success: [] });
  }

  /**
   * @internal Like `submit`, with extra writes and comparisons in the same transaction. If a comparison fails, the task
   * is reported as a duplicate.
   */
  async submitWith(input: In, options: SubmitOptions, extraOps: ExtraOps): Promise<TaskHandle<Out>> {
    options = checkSubmission("tasks.submit", input, options);
    if (this.#options.schema !== undefined) await this.#validate("tasks.submit", input);
    return await this.#submit(input, options, extraOps);
  }

  /**
   * Validates all tasks, then submits them in batches. Returns their handles in order. Not atomic: give each task an
   * `id`, so that the call can be repeated after an error.
   */
  async submitAll(tasks: readonly TaskSubmission<In>[], options?: CallOptions): Promise<TaskHandle<Out>[]> {
    is.arrayOf(is.objectWith("an object { input, ...options }", "input"))(tasks, "tasks.submitAll", "tasks");
    options = checkOptions("tasks.submitAll", options, is.CALL);
    const checked: { readonly input: In; readonly own: SubmitOptions }[] = [];
    for (const [at, { input, ...own }] of tasks.entries()) {
      const call = `tasks.submitAll: tasks[${at}]`;
      checked.push({ input, own: checkSubmission(call, input, own) });
      if (this.#options.schema !== undefined) await this.#validate(call, input);
    }
    const handles: TaskHandle<Out>[] = [];
    while (checked.length > 0) {
      const batch = checked
        .splice(0, SUBMIT_BATCH)
        .map(({ input, own }) => this.#submit(input, { ...own, ...options }, { success: [] }));
      // Wait for the whole batch first, so that no submission is still in flight if the call rejects.
      await Promise.allSettled(batch);
      handles.push(...(await Promise.all(batch)));
    }
    return handles;
  }

  /** Validates the input as the worker will receive it, after conversion to JSON. */
  async #validate(call: string, input: In): Promise<void> {
    const { schema } = this.#options;
    const received: unknown = input === undefined ? input : JSON.parse(JSON.stringify(input));
    if (schema !== undefined) await parseInput(schema, received, `${call}: input`);
  }

  async #submit(input: In, options: SubmitOptions, extraOps: ExtraOps, trace?: Carrier): Promise<TaskHandle<Out>> {
    if (needsSendSpan(this.#destination)) {
      return await traceSend(this.#destination, {}, ({ headers }) => this.#submit(input, options, extraOps, headers));
    }
    const { id = this.#orderedIds.next(), queueMs, key, after = [], delayMs = 0 } = options;
    // JSON cannot represent Infinity.
    const attempts = options.attempts && Math.min(options.attempts, Number.MAX_SAFE_INTEGER);
    const job: Job = { id, input, queueMs, key, attempts, trace, joins: after.length > 0 ? true : undefined };
    if (queueMs !== undefined) await this.#queueTimeouts.start(id, delayMs + queueMs, tryOnceIfZeroTimeout(options));
    const record = this.#typeContext.keys.record(id);
    const isNew = await this.#enqueue(job, options, {
      compare: [isAbsent(record), ...(extraOps.compare ?? [])],
      success: extraOps.success,
    });
    return new TaskHandle(this.#typeContext, id, !isNew);
  }

  async #enqueue(job: Job, options: SubmitOptions, extraOps: ExtraOps): Promise<boolean> {
    const { id, key } = job;
    const { after = [], join = "all" } = options;
    const { keys } = this.#typeContext;
    const part = key === undefined ? null : encodeLimitKey(key);
    const headers = key === undefined ? {} : { headers: { [TASK_HEADER]: id } };
    const { duplicate } = await this.#queue.sendWith(job, { ...sendOptions(options), ...headers }, (location) => ({
      compare: extraOps.compare ?? [],
      hasOneAttempt: job.attempts === 1,
      success: [
        putOp(keys.record(id), encodeOpen(location, key)),
        ...(after.length === 0 ? [] : [putOp(keys.blocked(id), encodeJson(blockedOf(location, after, join, key)))]),
        ...extraOps.success,
      ],
      ...(after.length > 0
        ? { deferred: { key: keys.blockedMessage(id), wakeKeys: [] } }
        : part !== null
          ? { deferred: { key: `${keys.keyed(part)}${location.token}`, wakeKeys: [keys.backlogMarker(part)] } }
          : {}),
    }));
    return !duplicate;
  }

  /** Returns a handle to a task submitted by any process. */
  handle(id: string): TaskHandle<Out> {
    identifier(id, "tasks.handle", "id");
    return new TaskHandle(this.#typeContext, id, true);
  }

  /** Starts a worker that runs tasks of this type with `handler`. */
  work<State = unknown>(handler: TaskHandler<Parsed, Out, State>, options: TaskWorkerOptions = {}): TaskWorker {
    is.callback(handler, "task worker", "handler");
    options = checkOptions("task worker", options, WORKER);
    const { concurrency = 1 } = options;
    const { attempts = 5, retry = {}, runMs = Number.POSITIVE_INFINITY } = this.#options;
    const { heartbeatMs = Number.POSITIVE_INFINITY, startMs = null, perKey = {} } = this.#options;
    const { schema } = this.#options;
    const run: typeof handler =
      schema === undefined
        ? handler
        : async (input, context) => {
            const parsed = (await parseInput(schema, input, "the input")) as Parsed;
            context.signal.throwIfAborted();
            return await handler(parsed, context);
          };
    const consumer = this.#queue.consumer({ prefetch: concurrency });
    return new TaskWorker(
      { typeContext: this.#typeContext, consumer, limits: { runMs, startMs, heartbeatMs }, perKey, attempts, retry },
      run,
      options,
    );
  }

  /** Stops all workers from claiming tasks of this type until `resume()`. Running tasks and submissions continue. */
  async pause(options?: CallOptions): Promise<void> {
    await this.#queue.pause(checkOptions("tasks.pause", options, is.CALL));
  }

  /** Lets workers claim tasks again after `pause()`. */
  async resume(options?: CallOptions): Promise<void> {
    await this.#queue.resume(checkOptions("tasks.resume", options, is.CALL));
  }

  /** Returns whether any client has paused this type. */
  async isPaused(options?: CallOptions): Promise<boolean> {
    return await this.#queue.isPaused(checkOptions("tasks.isPaused", options, is.READ));
  }

  /** Counts unfinished tasks. `blocked` tasks are waiting for dependencies or per-key limits. */
  async length(options?: CallOptions): Promise<TaskCounts> {
    options = checkOptions("tasks.length", options, is.READ);
    const { store, keys } = this.#typeContext;
    const success = [keys.blockedMessages, keys.allKeyed].map((prefix) => {
      const { key, rangeEnd } = prefixRange(prefix);
      return getOp(key, { rangeEnd, countOnly: true });
    });
    const { responses } = await store.txn({ compare: [], success, failure: [] }, options);
    const blocked = rangeAt(responses, 0).count + rangeAt(responses, 1).count;
    const { ready, delayed, held } = await this.#queue.length(options);
    return { blocked, waiting: ready + delayed - held, running: held };
  }

  /** Yields unfinished tasks and retained finished tasks, in ID order. */
  list(options?: TaskListOptions): AsyncGenerator<TaskSummary, void, undefined> {
    return listTasks(this.#typeContext, options);
  }

  /** Counts unfinished and retained tasks by state, in one request. */
  async counts(options?: CallOptions): Promise<Record<TaskState, number>> {
    return await countTasks(this.#typeContext, checkOptions("tasks.counts", options, is.READ));
  }

  /** Returns a page of tasks, examining at most 1,000. Continue until `cursor` is null. Pages are not a snapshot. */
  page(options?: TaskPageOptions): Promise<TaskPage> {
    return pageOfTasks(this.#typeContext, options);
  }

  /** Retries failed tasks as `TaskHandle.retry` does, dependencies first, and returns their number. Not atomic. */
  retryFailed(options?: FailedTasksOptions): Promise<number> {
    return retryFailed(this.#typeContext, options);
  }

  /** Deletes failed tasks and returns their number. Not atomic. */
  removeFailed(options?: FailedTasksOptions): Promise<number> {
    return removeFailed(this.#typeContext, options);
  }
}

/** Number of unfinished tasks of a type, by state. */
export interface TaskCounts {
  readonly blocked: number;
  readonly waiting: number;
  readonly running: number;
}

/** Dependencies shared by all task types of a client. */
export interface TaskServices {
  readonly sessions: SessionSource;
  readonly writers: SessionSource;
  readonly completionWatcherFor: (type: string) => CompletionWatcher;
}

function checkSubmission(call: string, input: unknown, options: SubmitOptions): SubmitOptions {
  options = checkOptions(call, options, SUBMIT);
  jsonValue(input ?? null, call, "input");
  const { key, after = [], delayMs = 0 } = options;
  if (delayMs > 0 && (key !== undefined || after.length > 0)) {
    throw invalidArgument(
      `${call}: delayMs is ${delayMs}, but a task with key or after cannot be delayed: submit it later, or remove those options`,
    );
  }
  return options;
}

function blockedOf(
  location: MessageLocation,
  after: readonly TaskReference[],
  join: Join,
  key: string | undefined,
): Blocked {
  const references = after.map(({ type, id }) => ({ type, id }));
  return { ...location, after: references, join, ...(key === undefined ? {} : { key }) };
}

function sendOptions({ priority, delayMs, affinity, signal, timeoutMs }: SubmitOptions): SendOptions {
  return {
    ...(priority === undefined ? {} : { priority }),
    ...(delayMs === undefined ? {} : { delayMs }),
    ...(affinity === undefined ? {} : { affinity }),
    ...(signal === undefined ? {} : { signal }),
    ...(timeoutMs === undefined ? {} : { timeoutMs }),
  };
}

/** A task type with its handler, as returned by `Tasks.define`. */
export class TaskDefinition<In, Out, State = unknown, Parsed = In> extends TaskType<In, Out, Parsed> {
  readonly #handler: TaskHandler<Parsed, Out, State>;

  /** @internal Use `q.tasks.define()`. */
  constructor(services: TaskServices, name: string, handler: TaskHandler<Parsed, Out, State>, options: TaskOptions) {
    super(services, name, options);
    this.#handler = handler;
  }

  /** Starts a worker that runs the handler of this definition. */
  start(options?: TaskWorkerOptions): TaskWorker {
    return this.work(this.#handler, options);
  }
}

/**
 * Background tasks (jobs) with results, retries, checkpoints and dependencies.
 *
 * @example
 * ```ts
 * const resize = q.tasks.define("resize", async (file: string, { progress }) => `${file}.small`);
 * await using worker = resize.start({ concurrency: 4 });
 * const task = await resize.submit("a.png");
 * console.log(await task.result());
 * ```
 */
export class Tasks {
  readonly #services: TaskServices;

  /** @internal Use `q.tasks`. */
  constructor(sessions: SessionSource, writers: SessionSource) {
    const { store } = sessions;
    const completionWatcherFor = (type: string): CompletionWatcher =>
      sharedCompletionWatchers.get(
        store,
        type,
        () => new CompletionWatcher(store, new TaskKeys(namePrefix("task", type))),
      );
    this.#services = { sessions, writers, completionWatcherFor };
  }

  /** Defines a task type whose input is validated and typed by `options.schema`. */
  define<In, Out, State = unknown, Parsed = In>(
    name: string,
    handler: TaskHandler<NoInfer<Parsed>, Out, State>,
    options: ValidatedTaskOptions<In, Parsed>,
  ): TaskDefinition<In, Out, State, Parsed>;
  /** Defines a task type and its handler. Use the same options in every client. */
  define<In, Out, State = unknown>(
    name: string,
    handler: TaskHandler<In, Out, State>,
    options?: TaskOptions,
  ): TaskDefinition<In, Out, State>;
  define<In, Out, State = unknown>(
    name: string,
    handler: TaskHandler<In, Out, State>,
    options: TaskOptions = {},
  ): TaskDefinition<In, Out, State> {
    is.callback(handler, "tasks.define", "handler");
    return new TaskDefinition(this.#services, name, handler, options);
  }

  /** Returns a task type without a handler, whose input is validated and typed by `options.schema`. */
  type<In, Out, Parsed = In>(name: string, options: ValidatedTaskOptions<In, Parsed>): TaskType<In, Out, Parsed>;
  /** Returns a task type without a handler, for submitting tasks and awaiting their results. */
  type<In, Out>(name: string, options?: TaskOptions): TaskType<In, Out>;
  type<In, Out>(name: string, options: TaskOptions = {}): TaskType<In, Out> {
    return new TaskType(this.#services, name, options);
  }

  /** Yields the names of the task types that have keys in the store, in sorted order. */
  async *types(options?: CallOptions): AsyncGenerator<string, void, undefined> {
    options = checkOptions("tasks.types", options, is.CALL);
    yield* listNames(this.#services.sessions.store, "task", options);
  }
}
