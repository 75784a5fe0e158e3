/** Runs an entity type's wake-ups and incoming messages, as the handlers of its two task types. */
import type { CallOptions } from "../../client/connection/store.ts";
import { endedPromise } from "../../client/context/background.ts";
import { messageOf } from "../../client/context/error-message.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { snooze } from "../../client/context/snooze.ts";
import type { Scheduled } from "../../environment.ts";
import { assert, GrpcStatus, QuorateError } from "../../errors.ts";
import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { NonRetryableError } from "../../work/handlers/non-retryable.ts";
import { repeatedWorkOf } from "../../work/tasks/store/repeated-work.ts";
import type { TaskContext } from "../../work/tasks/store/task-context.ts";
import type { Attempt } from "../../work/tasks/worker/attempt/attempt.ts";
import { attemptOf } from "../../work/tasks/worker/attempt/handler-context.ts";
import { type TaskWorker, WORKER } from "../../work/tasks/worker/task-worker.ts";
import { describeRequest, type Reply, type Request } from "../calls/call.ts";
import type { Executor } from "../calls/executor.ts";
import { describeEntity, describeThrown } from "../core/errors.ts";
import { MAX_SKEW_MS } from "../core/record.ts";
import type { EntityTypeContext } from "../type-context.ts";
import type { EntityMessage } from "../types.ts";
import { SWEEP_CHECK_MS, sweepIfDue } from "./sweep.ts";
import { messageTasks, type WakeInput } from "./task-types.ts";

/** Options of `EntityType.start`. */
export interface EntityWorkerOptions {
  /** The maximum number of entities whose alarms run at once, and also of messages; default 64. */
  readonly concurrency?: number;
  /** Drains this client's earlier workers of the type, such as one that a hot reload left running; default false. */
  readonly replace?: boolean;
}

const OPTIONS: Spec<EntityWorkerOptions> = { concurrency: WORKER.concurrency, replace: WORKER.replace };
/** A single failure is usual in a deploy. */
const WARN_AT_ATTEMPT = 3;

/** Runs the alarms of an entity type, and the messages that are sent to it, until `drain()` is called. */
export class EntityWorker implements AsyncDisposable {
  /** Resolves when the worker has stopped, and rejects with the error that stopped it. If unhandled, that ends the process. */
  readonly ended: Promise<void>;
  readonly #type: EntityTypeContext;
  readonly #executor: Executor;
  readonly #workers: readonly TaskWorker<void>[];
  #sweepTimer: Scheduled | undefined;

  /** @internal Use `EntityType.start()`. */
  constructor(type: EntityTypeContext, executor: Executor, given: EntityWorkerOptions | undefined) {
    const options = { concurrency: 64, ...checkOptions("entities.start", given, OPTIONS) };
    this.#type = type;
    this.#executor = executor;
    const messages = messageTasks(type.services.tasks, type.name, type.definition);
    this.#workers = [
      messages.work((message, task) => this.#deliver(message, task), options),
      type.wakes.work((wake, task) => this.#wake(wake, task), options),
    ];
    void type.state.settings.updateMark(type.codec.encryption);
    void type.state.settings.secrets.beforeUse(type.codec.encryption, type.state.writers);
    this.#sweepLater(messages.name);
    const running = Promise.all(this.#workers.map(({ ended }) => ended)).finally(() => this.#sweepTimer?.cancel());
    // If one has failed, the other stops too.
    void running.catch(() => Promise.allSettled(this.#workers.map((worker) => worker.drain())));
    this.ended = endedPromise(type.store, running);
  }

  /**
   * Stops taking alarms and messages, and waits for those that are running.
   * @throws QuorateError `TIMEOUT`, `ABORTED`
   */
  async drain(options?: CallOptions): Promise<void> {
    await Promise.all([this.ended, ...this.#workers.map((worker) => worker.drain(options))]);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.drain();
  }

  async #wake({ key, at }: WakeInput, task: TaskContext): Promise<void> {
    // An operator or a wrong clock has started the task early.
    const earlyMs = at - this.#type.store.clock.wallClock();
    if (earlyMs > MAX_SKEW_MS) snooze(earlyMs);
    await this.#run(key, { kind: "wake", at }, task);
  }

  async #deliver({ key, method, args }: EntityMessage, task: TaskContext): Promise<void> {
    const type = this.#type;
    const work = repeatedWorkOf(task);
    assert(work?.task !== undefined, "the context of a message's task has no identity");
    sweepIfDue(type.state, work.task.type);
    // The sender has checked the size.
    const encoded = type.encode(args, describeEntity(type.name, key), "the arguments", Number.POSITIVE_INFINITY);
    const id = { key: type.state.keys.taskCall(key, work.task, work.name), hash: null, keepMs: null, isRenewed: false };
    const taskClaim = (attemptOf(task) as Attempt<unknown>).delivery.claim;
    const request = { kind: "message", method, args: encoded, id, taskClaim } as const;
    const reply = await this.#run(key, request, task);
    if (reply === null || !("thrown" in reply)) return;
    type.state.telemetry.counters.failedMessages += 1;
    const subject = describeRequest(describeEntity(type.name, key), request);
    throw new NonRetryableError(`${subject} failed with ${describeThrown(reply.thrown)}`, { cause: reply.thrown });
  }

  /** Returns null if the entity does not exist, and the method does not create it. */
  async #run(key: string, request: Request, { signal, attempt, id }: TaskContext): Promise<Reply | null> {
    const type = this.#type;
    const label = describeRequest(describeEntity(type.name, key), request);
    using ctx = new OperationContext(type.store.clock, { signal, label });
    try {
      return await this.#executor.run(type, key, request, ctx);
    } catch (error) {
      if (hasCode(error, "NOT_FOUND")) return null;
      if (!signal.aborted) type.state.telemetry.counters.retries[request.kind === "wake" ? "alarms" : "sends"] += 1;
      const isEncrypted = type.codec.encryption !== undefined;
      // An error may quote the state, and a wake-up's task is not encrypted.
      const isHidden = isEncrypted && request.kind === "wake" && hasCode(error, "ALARM_FAILED");
      const hidden = isHidden ? hiddenFailure(label) : undefined;
      if (!signal.aborted && (attempt >= WARN_AT_ATTEMPT || hasCode(error, "ALARM_FAILED"))) {
        const subject = `entities ${JSON.stringify(type.name)}: ${request.kind === "wake" ? "an alarm" : "a message"} is retried`;
        const reason = hidden?.message ?? (isEncrypted ? `see the errors of the task ${id}` : messageOf(error));
        logOf(type.store.clock).warnOnce(`${subject}: ${reason}`, "QUORATE_ENTITY_RETRYING", subject, { taskId: id });
      }
      throw hidden ?? error;
    }
  }

  #sweepLater(taskType: string): void {
    const { state, store } = this.#type;
    this.#sweepTimer = store.clock.after(SWEEP_CHECK_MS, () => {
      sweepIfDue(state, taskType);
      this.#sweepLater(taskType);
    });
  }
}

function hiddenFailure(subject: string): QuorateError {
  const message = `${subject}: an alarm has failed, and its error is encrypted: quorate entity get shows it`;
  return new QuorateError("ALARM_FAILED", GrpcStatus.failedPrecondition, message);
}
