/** Operations that take part in the application's own SQL transaction. */

import type { CallOptions } from "../../client/connection/store.ts";
import type { Hold } from "../../client/coordination/hold.ts";
import type { MultiHold } from "../../client/coordination/multi-lock.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import type { Delivery } from "../../work/queue/delivery/delivery.ts";
import type { Queue } from "../../work/queue/queue.ts";
import type { Sent } from "../../work/queue/send/sender.ts";
import type { SendOptions } from "../../work/queue/store/send-options.ts";
import type { TaskMessageSent } from "../../work/tasks/admin/messages/mailbox.ts";
import type { MessageArguments, MessageName, TaskMessages } from "../../work/tasks/format/task/message-types.ts";
import type { RelayedSubmission } from "../../work/tasks/format/task/sending-task.ts";
import { TaskHandle } from "../../work/tasks/handle.ts";
import type { RunningStep } from "../../work/tasks/run/workflow-context.ts";
import type { TransactionMessageOptions } from "../../work/tasks/sending-tasks.ts";
import type { SubmitOptions, TaskSubmission } from "../../work/tasks/store/options/options.ts";
import type { TaskContext } from "../../work/tasks/store/task-context.ts";
import type { TaskType } from "../../work/tasks/task-type.ts";
import { complete, completeAll } from "./completions.ts";
import { guard } from "./guard.ts";
import type { Enqueuer } from "./inbox/enqueuer.ts";
import type { SqlClient } from "./sql-client.ts";
import type { PostgresStore } from "./store/postgres-store.ts";

/** A lock, permit, leadership or multi-lock, a task handler's context, or a received queue message. */
export type Guardable = Hold | MultiHold | TaskContext | Delivery;

type RelayedOptions = Required<Pick<SubmitOptions, "debounce">> | Required<Pick<SubmitOptions, "unique">>;
type DirectOptions = { readonly debounce?: never; readonly unique?: never };

/** Quorate's operations in a transaction that the application begins and commits. See `q.inTransaction`. */
export class InTransaction {
  readonly #store: PostgresStore;
  readonly #enqueuer: Enqueuer;
  readonly #client: SqlClient;

  /** @internal Use `q.inTransaction`. */
  constructor(store: PostgresStore, enqueuer: Enqueuer, client: SqlClient) {
    // The value is not quoted, because it may be a URL or settings with a password.
    if (typeof (Object(client) as Partial<SqlClient>).query !== "function") {
      const remedy =
        client instanceof Promise
          ? "await it"
          : "pass a pg client, or the result of fromDrizzle, fromKysely or fromPrisma";
      throw invalidArgument(`q.inTransaction: client has no method query(text, values): ${remedy}`);
    }
    if ("totalCount" in client) {
      const remedy = "take a client with pool.connect(), and run BEGIN on it";
      throw invalidArgument(`q.inTransaction: client is a pool, whose queries do not share a transaction: ${remedy}`);
    }
    this.#store = store;
    this.#enqueuer = enqueuer;
    this.#client = client;
  }

  /**
   * Checks that everything in `held` is still held, and keeps it from passing to another holder until the transaction
   * ends. If this call fails, the transaction cannot commit. Commit before you release a lock, and before a handler
   * returns or waits.
   *
   * If Quorate's role could not terminate the transaction's backend, it limits the transaction's
   * `idle_in_transaction_session_timeout` to the TTL plus `guardTimeoutMs`. That does not interrupt a running
   * statement.
   * @throws QuorateError `FENCED`; `FAILED_PRECONDITION` outside a transaction, on a standby or in another database
   */
  guard(...held: readonly Guardable[]): Promise<void> {
    return guard(this.#store, this.#client, held);
  }

  /**
   * Completes a task or a step with `result` if and only if the transaction commits, so that its SQL takes effect exactly
   * once. Await it, commit, and then return. After the commit, the function's own return value or error is ignored, and
   * so are later effects. If this call fails, the transaction cannot commit.
   *
   * The effects' keys must fit the store. That is checked before the transaction can commit.
   * @param context a task handler's context, or the argument of a step's function
   * @returns `result`
   * @throws QuorateError the errors of `guard`; `INVALID_ARGUMENT` for a result over 1.3 MB (14 MiB for a step),
   * an effect whose key is too
   * long, or a second completion
   */
  complete<Result = undefined>(context: TaskContext | RunningStep, result?: Result): Promise<Result> {
    return complete(this.#store, this.#client, context, result as Result);
  }

  /**
   * Like `complete` for each of a batch handler's tasks, in at most two statements and with two advisory locks. A task
   * that is left out gets its outcome from the handler as usual. It refuses results whose `id`s are the inputs, or
   * their `id`s, in another order.
   * @param results one for each of `tasks`, in their order; default: `null` for all
   * @throws QuorateError the errors of `complete`; `FENCED` if any of the tasks is cancelled or no longer held
   */
  completeAll(tasks: readonly TaskContext[], results?: readonly unknown[]): Promise<void> {
    return completeAll(this.#store, this.#client, tasks, results);
  }

  /**
   * Submits a task with `debounce` or `unique`, exactly once, if and only if the transaction commits. A worker of the type
   * makes that submission after the commit, in the order of its key.
   *
   * The task that makes it is a *relay*. A key's relays take effect in the order of their commits. After `SET
   * TRANSACTION READ ONLY`, a relay counts from its call, and with `SET CONSTRAINTS ALL IMMEDIATE` from when that
   * applies. Relays with
   * `unique` that wait together submit one task, but each batch of 256 rows that leaves the inbox can submit one. A
   * relay that waits for `maxLength` can notice free capacity 30 s late. The submitted task's `submittedAt` is the time
   * of this call.
   *
   * Relays are young: upgrade steps are more likely here than elsewhere.
   * @returns the task that makes it, whose result has the ID of the submitted task
   * @throws QuorateError the errors of the other form, except `QUEUE_FULL`: the submission waits for capacity
   */
  submit<In, Out, Parsed = In, Messages extends TaskMessages = TaskMessages>(
    taskType: TaskType<In, Out, Parsed, Messages>,
    input: NoInfer<In>,
    options: SubmitOptions & RelayedOptions,
  ): Promise<TaskHandle<RelayedSubmission>>;
  /**
   * Submits a task if and only if the transaction commits. Until then, use the handle only in `after`. It takes the
   * options of `submit`; `debounce` and `unique` select the other form. A transaction can have any number of tasks and messages.
   *
   * Some checks use one of Quorate's own connections: `maxLength`, very long IDs and keys, `id` above READ COMMITTED,
   * and a queue's first `send`.
   * @throws QuorateError `INVALID_ARGUMENT`, `QUEUE_FULL`; `FAILED_PRECONDITION` outside a transaction or in another database
   */
  submit<In, Out, Parsed = In, Messages extends TaskMessages = TaskMessages>(
    taskType: TaskType<In, Out, Parsed, Messages>,
    input: NoInfer<In>,
    options?: SubmitOptions,
  ): Promise<TaskHandle<Out, In, Messages>>;
  submit(taskType: TaskType<unknown, unknown>, input: unknown, options?: SubmitOptions): Promise<unknown> {
    return this.#enqueuer.submit(this.#client, taskType, input, options);
  }

  /**
   * Like `submit` for each task, in at most three statements for up to 5,000 tasks or 4 MB. Returns the handles in order.
   * If it rejects one task, or they do not all fit within `maxLength`, it submits none.
   *
   * `timeoutMs` and `signal` end the call only before its first insert.
   * @throws QuorateError the errors of `submit`
   */
  submitAll<In, Out, Parsed = In, Messages extends TaskMessages = TaskMessages>(
    taskType: TaskType<In, Out, Parsed, Messages>,
    tasks: readonly (TaskSubmission<NoInfer<In>> & DirectOptions)[],
    options?: CallOptions,
  ): Promise<TaskHandle<Out, In, Messages>[]>;
  /** With `debounce` or `unique`, each handle is that of the task which makes the submission, as in `submit`. */
  submitAll<In, Out, Parsed = In, Messages extends TaskMessages = TaskMessages>(
    taskType: TaskType<In, Out, Parsed, Messages>,
    tasks: readonly (TaskSubmission<NoInfer<In>> & RelayedOptions)[],
    options?: CallOptions,
  ): Promise<TaskHandle<RelayedSubmission>[]>;
  /** Tasks with and without those options can be mixed. */
  submitAll<In, Out, Parsed = In, Messages extends TaskMessages = TaskMessages>(
    taskType: TaskType<In, Out, Parsed, Messages>,
    tasks: readonly (TaskSubmission<NoInfer<In>> & (DirectOptions | RelayedOptions))[],
    options?: CallOptions,
  ): Promise<(TaskHandle<Out, In, Messages> | TaskHandle<RelayedSubmission>)[]>;
  /** If the type of `tasks` does not show those options, the handles are typed as if they had none. */
  submitAll<In, Out, Parsed = In, Messages extends TaskMessages = TaskMessages>(
    taskType: TaskType<In, Out, Parsed, Messages>,
    tasks: readonly TaskSubmission<NoInfer<In>>[],
    options?: CallOptions,
  ): Promise<TaskHandle<Out, In, Messages>[]>;
  submitAll(
    taskType: TaskType<unknown, unknown>,
    tasks: readonly TaskSubmission<unknown>[],
    options?: CallOptions,
  ): Promise<unknown> {
    return this.#enqueuer.submitAll(this.#client, taskType, tasks, options);
  }

  /**
   * Sends a message to a queue if and only if the transaction commits. It takes the options of `send`, except `debounce`.
   * @throws QuorateError the errors of `submit`, and `MISMATCH`
   */
  send<In, Out>(queue: Queue<In, Out>, value: NoInfer<In>, options?: SendOptions): Promise<Sent>;
  /**
   * Sends a workflow a message, exactly once, if and only if the transaction commits. The workers of its type deliver the
   * messages to each workflow in order. A message that is committed before a timeout is in time for it.
   *
   * While a `receive` of the message's name is open, the workflow's sleeps and timeouts wait for the delivery, unless
   * that has failed or the mailbox is full. If the delivery is stuck, the worker warns with `QUORATE_NO_PROGRESS` after
   * a minute, and lets them end after an hour.
   * @returns the task that delivers it. That waits while the workflow has failed. It fails if the workflow is done or
   * cancelled, or does not exist within an hour.
   * @throws QuorateError the errors of `submit`; `INVALID_ARGUMENT` if the value is null or does not match its schema
   */
  send<Out, In, Messages extends TaskMessages, Name extends string>(
    task: TaskHandle<Out, In, Messages>,
    name: MessageName<Messages, Name>,
    ...message: MessageArguments<Messages, Name, [options?: TransactionMessageOptions]>
  ): Promise<TaskHandle<TaskMessageSent>>;
  send(to: unknown, ...args: unknown[]): Promise<unknown> {
    if (to instanceof TaskHandle) {
      const [name, value, options] = args as [string, unknown, TransactionMessageOptions?];
      return this.#enqueuer.sendToTask(this.#client, to, name, value, options);
    }
    return this.#enqueuer.send(this.#client, to as Queue<unknown>, args[0], args[1] as SendOptions | undefined);
  }
}
