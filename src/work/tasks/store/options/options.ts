/** Options of task types and submissions. */

import type { CallOptions } from "../../../../client/connection/store.ts";
import { date, msUntil } from "../../../../client/context/dates.ts";
import type { Codec } from "../../../../client/kv/codec.ts";
import { identifier } from "../../../../client/kv/names.ts";
import { type StandardSchema, standardSchema } from "../../../../client/kv/standard-schema.ts";
import {
  ignoringFalsy,
  invalidArgument,
  MISPLACED,
  nested,
  required,
  type Spec,
} from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { delayOr, period, waitLimit } from "../../../../shared/arguments/times.ts";
import { shutdownPolicy } from "../../../checks/option-rules.ts";
import type { ShutdownPolicy } from "../../../handlers/attempts/life-cycle.ts";
import { type HandlerRetry, handlerRetry } from "../../../handlers/handler-retry.ts";
import { SEND } from "../../../queue/store/send-options.ts";
import { type TaskLabels, taskLabels } from "../../format/task/labels.ts";
import type { TaskMessages } from "../../format/task/message-types.ts";
import type { Join, TaskReference } from "../../format/task/record.ts";
import { type TaskDebounceOptions, taskDebounceOptions } from "./debounce-options.ts";
import { dependencyList } from "./dependency-list.ts";
import { type ListedErrors, listedErrors } from "./error-catalog.ts";
import { schemasByName } from "./schema.ts";
import { STEP_DEFAULTS, type TaskStepDefaults } from "./step-defaults.ts";
import { type UniqueOptions, uniqueOptions } from "./unique-options.ts";
import { type WhenEnded, whenEnded } from "./when-ended.ts";

/** Concurrency and rate limits for tasks that share a key, across all workers. Use the same values in every client. */
export interface KeyLimits {
  /**
   * Maximum number of concurrent tasks, including those waiting for a retry; default: no limit. Passing a slot on to
   * the next task takes one or two round trips.
   */
  readonly concurrency?: number;
  /**
   * Maximum number of handler starts per time window, including retries; default: no limit. A retry that finds the
   * window full is admitted again, and a less urgent task that was already admitted can start first.
   */
  readonly rate?: {
    readonly limit: number;
    /**
     * Minimum window length in ms, rounded up to whole seconds. A window is a lease, so on etcd it lasts at least the
     * minimum TTL (2 s by default).
     */
    readonly windowMs: number;
  };
  /**
   * Whether a task that has started keeps its `concurrency` slot until it finishes, also while it is suspended, snoozes
   * or continues; default false. It must then not wait for a task that needs the same slot.
   */
  readonly holdWhileWaiting?: boolean;
  /**
   * Serves the keys round-robin within a priority, so that one key's backlog does not delay the others; default false.
   * A lone key still uses all workers. Workers then do not prefetch, and ignore the `affinity` of tasks with a key.
   *
   * It works with or without other limits. In one round, each key that has waiting tasks starts about one.
   * - Delayed tasks become ready in the order in which they are due, whatever their keys.
   * - After a retry, a sleep or a dependency, a task starts in about one round. Retries that have kept their slot get one
   *   extra start in each round.
   * - Tasks without a key, and those of a worker that has crashed, drained or become unavailable, together get up to half
   *   of the starts, oldest first. With hundreds of waiting keys, they can wait for a whole round.
   * - The first few tasks of a new worker can all belong to one key.
   */
  readonly fair?: boolean;
  /**
   * The number of a key's `blockedByKey` tasks at which its submissions wait or fail with `QUEUE_FULL`; default: no limit.
   * Producers apply it. Without `fair`, `concurrency` or `rate`, tasks stay in that stage only while their key is paused
   * or no worker runs.
   */
  readonly maxLength?: number;
}

/** Whether workers move a key's whole backlog into the queue, without slots or tickets. */
export function admitsAtOnce({ concurrency, rate, fair }: KeyLimits): boolean {
  return concurrency === undefined && rate === undefined && fair !== true;
}

const rateLimit = nested<NonNullable<KeyLimits["rate"]>>({
  limit: required(is.integer(1)),
  windowMs: required(period),
});

const KEY_LIMITS: Spec<KeyLimits> = {
  holdWhileWaiting: is.boolean,
  fair: is.boolean,
  maxLength: is.countLimit,
  concurrency: is.integer(1),
  rate: rateLimit,
};

/** Concurrency and rate limits for all tasks of a type, with or without a key, across all workers. */
export interface TypeLimits {
  /** Maximum number of running tasks; default: no limit. A task that is suspended or waits for a retry does not count. */
  readonly concurrency?: number;
  /** Maximum number of runs per time window, including retries and resumed workflows; default: no limit. */
  readonly rate?: NonNullable<KeyLimits["rate"]>;
}

/** Rounds a fraction down, and treats `Infinity` as no limit. */
function typeConcurrency<T>(value: T, call: string, name: string): T {
  const limit = Math.floor(Number(is.countLimit(value, call, name)));
  return (Number.isSafeInteger(limit) ? limit : undefined) as T;
}

/** How long a finished task is retained in each state, in ms; default: `keepMs`. */
export interface KeepMsByState {
  readonly done?: number;
  readonly failed?: number;
  readonly cancelled?: number;
}

/** How many finished tasks to keep in each state, from 0 to 100,000; default: no limit. */
export interface KeepLatest {
  readonly done?: number;
  readonly failed?: number;
  readonly cancelled?: number;
}

const keptCount = is.integer(0, 100_000);

/** Retry, timeout and retention settings of a task type. The first type argument has no effect. */
export interface TaskOptions<
  _Errors extends ListedErrors = ListedErrors,
  Messages extends TaskMessages = TaskMessages,
> {
  /** Maximum number of attempts, including those in which the worker crashed; default 5. With 1, a task runs at most once. */
  readonly attempts?: number;
  /**
   * The backoff between attempts: a policy, or a function that returns each delay; default:
   * `{ baseMs: 1_000, factor: 2, maxMs: 300_000 }`.
   */
  readonly retry?: HandlerRetry;
  /**
   * What a shutdown does to a running attempt; default: `"finish"` with `attempts: 1`, otherwise it depends on the
   * handler. What counts is whether that has used its signal, checkpoints or steps.
   */
  readonly onShutdown?: ShutdownPolicy;
  /**
   * Submits one task of another type for each final failure, or each cancellation, by any client. Its input is an
   * `EndedTask`, and it has the ended task's labels. Set it in the workers, which submit those tasks.
   *
   * If a process without the option ends a task, the other workers find that about 10 seconds later, and warn with
   * `QUORATE_WHEN_ENDED`. They miss a task that was retried or removed by then. Once no worker has had the option for
   * 10 to 20 minutes, the others drop the followers that are not submitted yet, with the same warning.
   *
   * Young: upgrade steps are more likely here than elsewhere.
   */
  readonly whenEnded?: WhenEnded;
  /**
   * Options for all steps of the type, such as their retries and their timeout; default: the task's retries.
   *
   * A step that is between its attempts during a deploy keeps its key, count and due time. The new worker's options
   * decide whether another failure is retried.
   */
  readonly steps?: TaskStepDefaults;
  /** Timeout of each attempt, in ms; default: none. It covers all consecutive steps, whereas `steps.timeoutMs` limits each. */
  readonly runMs?: number;
  /**
   * Fails a task that has not finished this many ms after its first start, including its waits, retries and
   * continuations; default: none. `retry()` restarts it. It costs each task one more write.
   */
  readonly deadlineMs?: number;
  /**
   * The application's error classes that the handler tests with `instanceof` after a step. The handler gets a copy of
   * the step's error, which has its class only if that is listed.
   *
   * Give an object, such as `{ CardDeclined, OpenAIRateLimit: OpenAI.RateLimitError }`. Its keys are stored, so they must
   * stay the same across deploys. The classes of a list are matched by their own names, which a minifier changes.
   *
   * A stored error has the keys of its class and its ancestors, and its copy gets the most derived class that the
   * reading worker lists, or else none of yours. The first four keys of a class are stored, and all are read. A child's
   * worker stores the key of the parent's type if its client has defined that type, and otherwise the child's own. An
   * error that was stored without a key is matched by its class's own name, or else by a key equal to that name.
   *
   * With a list, `QUORATE_AMBIGUOUS_ERROR_CLASS` reports only names of up to two characters, and classes that cannot be
   * told apart.
   *
   * A copy has up to 64 KiB. For the error of a child after a parent's first 64, and for a step's once the task's steps
   * have 2 MiB, it has 4 KiB of plain data and about 8 KiB of other parts.
   *
   * Changing from a list to the object is safe while workflows wait, but does not repair an error that is stored under
   * a minified name.
   */
  readonly errors?: ListedErrors;
  /** Timeout for an attempt's first heartbeat, checkpoint or progress report, in ms; default: `heartbeatMs`. */
  readonly startMs?: number;
  /** An attempt is aborted after this many ms without a heartbeat; default: no timeout. */
  readonly heartbeatMs?: number;
  /** Limits shared by all tasks with the same `key`; default: none. Use the same values in every client. */
  readonly perKey?: KeyLimits;
  /**
   * Limits shared by all tasks of the type, in addition to `perKey`; default: none. Set it in every worker; producers do not
   * need it. Workers then do not prefetch, and ignore `affinity` and `eagerStart`.
   *
   * Tasks beyond the limit stay `ready`, but are not `runnable`. A fractional `concurrency` is rounded down, and
   * `Infinity` means no limit. When workers restart with another rate, a window that is open keeps its length.
   */
  readonly perType?: TypeLimits;
  /**
   * How long the outcome of a finished task is retained, in ms; default: 14 days if it has failed, otherwise a day.
   * A task that this client cancels is retained for the workers' time if that is longer.
   */
  readonly keepMs?: number;
  /**
   * Replaces `keepMs` for the tasks that end in a state; default: `keepMs`. Set it in the workers; other clients read it
   * from the store.
   */
  readonly keepMsByState?: KeepMsByState;
  /**
   * Makes workers delete all but the latest finished tasks before `keepMs` ends, which frees their IDs. A task stays for
   * at least a minute, while an unfinished task depends on it, and while its parent is unfinished or failed.
   *
   * A waiting `result()` that lags by more than that minute reads the store's history, or gets `TASK_UNKNOWN` if that
   * is gone. A dependant that has failed, or was submitted after the task became deletable, does not protect it. Of a
   * group, the parent protects only the failed members.
   */
  readonly keepLatest?: KeepLatest;
  /** Queue length at which `submit` waits or fails with `QUEUE_FULL`; default: no limit. */
  readonly maxLength?: number;
  /**
   * Encodes inputs, results, checkpoints and progress; default: JSON that keeps dates, bigints, maps, sets and bytes.
   * Tasks that were submitted without a codec still run. Set it in the workers first. The schema of `json(schema)`
   * or `structured(schema)` validates only the input, like the option `schema`.
   *
   * Your own codec must accept all those values. If it refuses a result or a checkpoint, its readers get
   * `RESULT_NOT_STORED`, and a refused progress value is skipped; `structured()` falls back to the default. A top-level
   * `undefined` or `null` bypasses the codec, so a handler that returns nothing has the result `null`.
   *
   * In a client that lacks your own codec, `result()` and `dependencies()` throw `INVALID_VALUE`, and `status()`
   * returns the stored form.
   */
  readonly codec?: Codec<unknown>;
  /**
   * Schemas for messages and requests, by name. `send` and `request` reject another value with `INVALID_ARGUMENT`. If
   * the sender lacks the schema, the worker leaves such a message pending, and refuses such a request. The handler
   * receives the schema's output, which is the same in every replay. Other names are not checked.
   *
   * They also type these calls. If you give `define` or `type` any type argument, give `typeof messages` as the last.
   *
   * A replay applies the schema again if the output cannot be stored: it has an instance that the schema made, such as a
   * `Decimal` or a `Map`, is too large, or its codec cannot hold JSON. In a `receive` with a timeout, an output of `null`
   * becomes `undefined`. A schema that throws, instead of reporting issues, fails the call or the attempt, and a stored
   * message stays pending.
   */
  readonly messages?: Messages;
}

/** Settings of a task type whose input is validated. */
export interface ValidatedTaskOptions<In = unknown, Parsed = In, Messages extends TaskMessages = TaskMessages>
  extends TaskOptions<ListedErrors, Messages> {
  /**
   * Validates the input in `submit` and again in the worker. The handler receives the schema's output, which stays the
   * same from the first step on. With a codec, it
   * validates the decoded input. Unlike a codec's schema, it also types the input.
   *
   * A replay also validates the input again, and takes new fields and changed types from that result, unless they would
   * change the task's path. An output with an instance of your own class, or a `Map`, `Set`, `URL` or `Buffer`,
   * requires the input to pass validation in every replay.
   */
  readonly schema: StandardSchema<In, Parsed>;
}

/** The options of any task type. */
export type AnyTaskOptions = Partial<ValidatedTaskOptions<unknown, unknown>>;

const RATE_ADVICE = "use perKey.rate for the tasks that share a key, or perType.rate for all tasks";

export const TASK: Spec<ValidatedTaskOptions<unknown, unknown>> = {
  schema: standardSchema,
  messages: ignoringFalsy(schemasByName),
  attempts: is.countLimit,
  retry: handlerRetry,
  onShutdown: shutdownPolicy,
  whenEnded,
  steps: nested(STEP_DEFAULTS),
  runMs: is.positiveLimit,
  deadlineMs: is.orInfinity(period),
  errors: listedErrors,
  startMs: is.positiveLimit,
  heartbeatMs: is.positiveLimit,
  perKey: nested(KEY_LIMITS),
  perType: nested<TypeLimits>({ concurrency: typeConcurrency, rate: rateLimit }),
  keepMs: period,
  keepMsByState: nested<KeepMsByState>({ done: period, failed: period, cancelled: period }),
  keepLatest: nested<KeepLatest>({ done: keptCount, failed: keptCount, cancelled: keptCount }),
  maxLength: is.countLimit,
  codec: ignoringFalsy(is.codec),
  [MISPLACED]: {
    concurrency: "set it in start() or work(), or use perKey.concurrency or perType.concurrency",
    limiter: RATE_ADVICE,
    ratelimit: RATE_ADVICE,
    sharedlimit: "set it in start() or work()",
  },
};

/** Options of `TaskType.submit`. */
export interface SubmitOptions extends CallOptions {
  /** Task ID. Submitting an existing ID returns the existing task; default: a generated ID. */
  readonly id?: string;
  /** Maximum number of attempts for this task; default: the type's `attempts`. */
  readonly attempts?: number;
  /** 0 (highest) to 9; default 5. */
  readonly priority?: number;
  /** The task starts no earlier than this many ms after its submission, even if its dependencies finish sooner. */
  readonly delayMs?: number;
  /** Like `delayMs`, for a point in time. A date in the past does not delay the task. */
  readonly runAt?: Date;
  /**
   * Fails the task if it has not started within this many ms after its delay. The timeout uses a store lease, so it can
   * expire up to 25% plus 3 s late, but never early. The failure is recorded when a worker reaches the task.
   */
  readonly queueMs?: number;
  /** Tasks with the same affinity go to the same worker, as long as it has capacity. */
  readonly affinity?: string;
  /** The key to which the type's `perKey` limits apply. */
  readonly key?: string;
  /**
   * Names by which a filter finds the task, such as `{ customer: "c42" }`. Its children inherit them, and can add or
   * replace some. They are not encrypted.
   */
  readonly labels?: TaskLabels;
  /** Tasks of any type that must finish first; see `context.dependencies()`. */
  readonly after?: readonly TaskReference[];
  /**
   * With `all`, the task fails as soon as one in `after` does not succeed, and with `settled` it starts when all have
   * finished; default: `"all"`.
   */
  readonly join?: Join;
  /**
   * Delays the task. A later submission with the same debounce key, before the delay ends, replaces its input and
   * options and restarts the delay. Both get handles to the same task. Not with `id`. The later handle has `duplicate`
   * set. The delay is `windowMs`, or `delayMs` if that is longer.
   *
   * Once the task is due, cancelled or rescheduled, the next submission creates a new task. So does one whose `after`
   * leads to the pending task. Of the transactions, only `tx.submit` on PostgreSQL takes it.
   */
  readonly debounce?: TaskDebounceOptions;
  /**
   * While another task of this type holds the same unique key, nothing is submitted, and the handle is that task's, with
   * `duplicate` set. Unlike an `id`, the key is free as soon as its task has ended. Not with `debounce`, or in `tx.on()`.
   *
   * With other options:
   * - An `id` that is in use returns its task. Otherwise a duplicate returns the holder, and its own ID stays unused.
   *   Each holder has its own ID, so earlier results stay visible. A later task with that ID does not inherit the key.
   * - The key is held while the task waits, but is free once `queueMs` has expired. Until a worker records that failure,
   *   `reschedule()` can revive the task beside a new holder.
   * - A duplicate succeeds on a full queue.
   * - `submitAll` stores the first task of each key. Tasks without `unique` can overtake those with it.
   * - With prefetching or a batch handler, `"started"` can admit another task before the handler is called.
   * - After `continueWith` or `rewind()`, `"finished"` keeps the key, and `"started"` does not take it again.
   */
  readonly unique?: UniqueOptions;
}

export const SUBMIT: Spec<SubmitOptions> = {
  ...is.CALL,
  id: identifier,
  attempts: is.countLimit,
  priority: SEND.priority,
  delayMs: delayOr("give a Date as runAt"),
  runAt: date,
  queueMs: waitLimit,
  affinity: SEND.affinity,
  key: identifier,
  labels: taskLabels,
  after: dependencyList,
  join: is.oneOf("all", "settled"),
  debounce: taskDebounceOptions,
  unique: uniqueOptions,
  [MISPLACED]: {
    deduplication: 'use unique: { key, until: "finished" }, or debounce to replace a delayed task',
    jobid:
      'use id, which stays taken for keepMs after its task has ended, or unique: { key, until: "finished" }, which is free at once as with removeOnComplete',
    backoff: "set retry in tasks.define()",
    removeoncomplete: "set keepMs in tasks.define()",
    removeonfail: "set keepMs in tasks.define()",
    repeat: "use q.schedules.put()",
  },
};

/**
 * Adds the `delayMs` that `runAt` amounts to at `now`.
 * @throws QuorateError `INVALID_ARGUMENT` if both are given, or the date is too far away
 */
export function withDelay<Options extends Pick<SubmitOptions, "delayMs" | "runAt">>(
  call: string,
  options: Options,
  now: number,
): Options {
  if (options.runAt === undefined) return options;
  if (options.delayMs !== undefined) throw invalidArgument(`${call}: delayMs and runAt are both set: give only one`);
  return { ...options, delayMs: msUntil(options.runAt, now, call, "runAt") };
}

/** A task for `TaskType.submitAll`: its input and its options. */
export interface TaskSubmission<In> extends Omit<SubmitOptions, keyof CallOptions> {
  readonly input: In;
}
