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

import type { NameForInput } from "../../client/codec/text-inputs.ts";
import type { CallOptions, Store } from "../../client/connection/store.ts";
import { listNames } from "../../client/kv/list-names.ts";
import type { StandardSchema } from "../../client/kv/standard-schema.ts";
import type { SessionSource } from "../../client/session/session.ts";
import { SharedTable } from "../../client/session/shared-state.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { TaskCountOptions, TaskSummary } from "./admin/listing/list.ts";
import { AllTypes, type PauseKeyOptions } from "./all-types.ts";
import type { CancelAllOptions } from "./bulk/cancel.ts";
import type { TaskPurgeOptions } from "./bulk/remove.ts";
import { type EraseCheck, erase, type TaskEraseOptions } from "./erase.ts";
import type { TaskStage } from "./format/stage.ts";
import type { TaskMessages } from "./format/task/message-types.ts";
import type { TaskHooks } from "./run/hooks.ts";
import type { RunningTaskHandler } from "./run/workflow-context.ts";
import type { ListedErrors } from "./store/options/error-catalog.ts";
import { type SubmitOptions, type TaskOptions, type ValidatedTaskOptions } from "./store/options/options.ts";
import { TaskCipher } from "./store/task-cipher.ts";
import { TaskTypeState } from "./store/type-state.ts";
import { type TaskCounts, type TaskServices, TaskType } from "./task-type.ts";
import type { Workflow } from "./worker/replay/replayed-task.ts";
import type { TaskWorker, TaskWorkerOptions } from "./worker/task-worker.ts";

export type { SubmitOptions, TaskCounts, TaskOptions };
export { TaskType };

/** These outlast a type's tasks and workers, and alone do not make it exist. */
const SETTINGS_KEYS =
  /^(?:o\/settings$|g\/format\/|g\/via-(?:sql|submit)$|g\/when-ended(?:$|\/)|ended-checked\/|secrets\/)/;

/** A task type with its handler, as returned by `Tasks.define`. */
export class TaskDefinition<
  In,
  Out,
  State = unknown,
  Parsed = In,
  Messages extends TaskMessages = TaskMessages,
> extends TaskType<In, Out, Parsed, Messages> {
  readonly #handler: RunningTaskHandler<Parsed, Out, State, Messages>;
  readonly #services: TaskServices;

  /** @internal Use `q.tasks.define()`. */
  constructor(
    services: TaskServices,
    name: string,
    handler: RunningTaskHandler<Parsed, Out, State, Messages>,
    options: TaskOptions,
  ) {
    super(services, name, options);
    this.#handler = handler;
    this.#services = services;
    const { settings } = this.childType.typeContext;
    if (settings.role === "producer") settings.role = "definer";
    services.sessions.store.databaseServer?.inbox?.define(name, undefined);
  }

  /** @internal Returns what a replay needs of a definition, or undefined for any other value. */
  static workflowOf(given: unknown): Workflow | undefined {
    if (!(given instanceof TaskDefinition)) return undefined;
    const { typeContext } = given.childType;
    return { typeContext, options: TaskType.optionsOf(given), handler: given.#handler, hooks: given.#services.hooks };
  }

  /**
   * Starts a worker that runs the handler of this definition.
   * @throws QuorateError `INVALID_ARGUMENT` if this client runs another definition of the name, unless `replace` is set
   */
  start(options?: TaskWorkerOptions): TaskWorker<NoInfer<Out>> {
    return this.startDefinition(this.#handler, options);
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
  readonly #eraseCheck: EraseCheck;

  /** @internal Use `q.tasks`. */
  constructor(
    sessions: SessionSource,
    writers: SessionSource,
    eraseCheck: EraseCheck,
    codecs: TaskServices["codecs"] = new Map(),
    messageSchemas: TaskServices["messageSchemas"] = new Map(),
    stateOf: TaskServices["stateOf"] = typeStates(sessions.store),
  ) {
    this.#eraseCheck = eraseCheck;
    this.#services = {
      sessions,
      writers,
      stateOf,
      codecs,
      messageSchemas,
      inputSchemas: new Map(),
      typeContexts: new Map(),
      errorCatalogs: new Map(),
    };
  }

  /** @internal Sets the client option `hooks`, for the workers that start later. */
  setHooks(hooks: TaskHooks | undefined): void {
    this.#services.hooks = hooks;
  }

  /** @internal Returns the same tasks with other codecs, for the dashboard. */
  withCodecs(replace: (codecs: TaskServices["codecs"]) => TaskServices["codecs"]): Tasks {
    const { sessions, writers, codecs, messageSchemas, stateOf } = this.#services;
    return new Tasks(sessions, writers, this.#eraseCheck, replace(codecs), messageSchemas, stateOf);
  }

  /** @internal Returns the option `schema` that this client has last given a type, for the dashboard. */
  inputSchemaOf(type: string): StandardSchema | undefined {
    return this.#services.inputSchemas.get(type);
  }

  /** @internal Decrypts a stored reason with the keys of any of these types, or returns a placeholder. */
  showText(stored: string): string {
    return new TaskCipher("", undefined, this.#services.codecs).showText(stored);
  }

  /** Defines a task type whose input is validated and typed by `options.schema`. */
  define<In, Out, State = unknown, Parsed = In, Messages extends TaskMessages = TaskMessages>(
    name: string,
    handler: RunningTaskHandler<NoInfer<Parsed>, Out, State, NoInfer<Messages>>,
    options: ValidatedTaskOptions<In, Parsed, Messages>,
  ): TaskDefinition<In, Out, State, Parsed, Messages>;
  /** Defines a task type whose codec decides which classes its input may have. */
  define<In, Out, State = unknown, Messages extends TaskMessages = TaskMessages>(
    name: string,
    handler: RunningTaskHandler<In, Out, State, NoInfer<Messages>>,
    options: TaskOptions<ListedErrors, Messages> & { readonly codec: object },
  ): TaskDefinition<In, Out, State, In, Messages>;
  /** Defines a task type and its handler. Use the same options in every client. */
  define<In, Out, State = unknown, Messages extends TaskMessages = TaskMessages>(
    name: NameForInput<In>,
    handler: RunningTaskHandler<In, Out, State, NoInfer<Messages>>,
    options?: TaskOptions<ListedErrors, Messages>,
  ): TaskDefinition<In, Out, State, In, Messages>;
  define<In, Out, State = unknown>(
    name: string,
    handler: RunningTaskHandler<In, Out, State>,
    options: TaskOptions = {},
  ): TaskDefinition<In, Out, State> {
    is.callback(handler, "tasks.define", "handler");
    return new TaskDefinition(this.#services, name, handler, options);
  }

  /** Returns a task type without a handler, whose input is validated and typed by `options.schema`. */
  type<In, Out, Parsed = In, Messages extends TaskMessages = TaskMessages>(
    name: string,
    options: ValidatedTaskOptions<In, Parsed, Messages>,
  ): TaskType<In, Out, Parsed, Messages>;
  /** Returns a task type without a handler, whose codec decides which classes its input may have. */
  type<In, Out, Messages extends TaskMessages = TaskMessages>(
    name: string,
    options: TaskOptions<ListedErrors, Messages> & { readonly codec: object },
  ): TaskType<In, Out, In, Messages>;
  /** Returns a task type without a handler, for submitting tasks and awaiting their results. */
  type<In, Out, Messages extends TaskMessages = TaskMessages>(
    name: NameForInput<In>,
    options?: TaskOptions<ListedErrors, Messages>,
  ): TaskType<In, Out, In, Messages>;
  type<In, Out>(name: string, options: TaskOptions = {}): TaskType<In, Out> {
    return new TaskType(this.#services, name, options);
  }

  /** Yields the names of the task types that have keys in the store besides their settings, in sorted order. */
  async *types(options?: CallOptions): AsyncGenerator<string, void, undefined> {
    options = checkOptions("tasks.types", options, is.CALL);
    yield* listNames(this.#services.sessions.store, "task", options, undefined, SETTINGS_KEYS);
  }

  /**
   * Like `TaskType.list`, for one type after another. Here and in the calls below, `limit` and `timeoutMs` apply to the
   * whole call, and a user with a limited role gets only the types that it may read.
   */
  list(options?: TaskCountOptions): AsyncGenerator<TaskSummary, void, undefined> {
    return this.#allTypes.list(options);
  }

  /** Like `TaskType.count`, for all types. */
  count(options?: TaskCountOptions): Promise<number> {
    return this.#allTypes.count(options);
  }

  /** Like `TaskType.cancelAll`, for all types. It needs a filter. The number leaves out children that their parents cancel. */
  cancelAll(options: CancelAllOptions): Promise<number> {
    return this.#allTypes.cancelAll(options);
  }

  /** Like `TaskType.purge`, for all types. */
  purge(options: TaskPurgeOptions | (Partial<TaskPurgeOptions> & { readonly stage: TaskStage })): Promise<number> {
    return this.#allTypes.purge(options);
  }

  /**
   * Cancels the tasks with these labels in all types, waits for their handlers and cleanup steps, and deletes them. Returns
   * their number. It lets a task without a delay run if a cleanup or a cancelled handler has submitted it, or if it is
   * submitted meanwhile. Not atomic, but safe to repeat.
   *
   * Young: upgrade steps are more likely here than elsewhere.
   * @throws QuorateError `FAILED_PRECONDITION` if an active schedule has the labels, a failed task's cleanup needs an operator,
   * or a task that it lets run has failed or remains; `TIMEOUT` if a task has not ended within `waitMs`
   */
  erase(options: TaskEraseOptions): Promise<number> {
    return erase(this.#services.sessions.store, (name) => this.type(name), this.#eraseCheck, options);
  }

  /**
   * Pauses a key in all types that the store has now, as `TaskType.setLimits` does, and returns their names. Not atomic, but
   * idempotent.
   */
  pauseKey(key: string, options?: PauseKeyOptions): Promise<string[]> {
    return this.#allTypes.pauseKey(key, options);
  }

  /** Ends a key's pause in all types, and returns their names. */
  resumeKey(key: string, options?: CallOptions): Promise<string[]> {
    return this.#allTypes.resumeKey(key, options);
  }

  get #allTypes(): AllTypes {
    return new AllTypes(this.#services.sessions.store, (name) => this.type(name));
  }
}

function typeStates(store: Store): TaskServices["stateOf"] {
  const states = new SharedTable<TaskTypeState>();
  return (type) => states.get(type, () => new TaskTypeState(store, type));
}
