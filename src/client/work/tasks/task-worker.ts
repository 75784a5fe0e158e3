/**
 * Runs tasks of one type with bounded concurrency. Unless its handlers are very fast, a worker claims a task only when
 * it has free capacity, so tasks do not wait on a busy worker while others are idle. Tasks with the same affinity go to
 * the same worker while it has capacity.
 */

import { QuorateError } from "../../../errors.ts";
import { checkOptions, olderNameOf, type Spec } from "../../../shared/arguments/check.ts";
import * as type from "../../../shared/arguments/rules.ts";
import { PendingMap } from "../../../shared/collections/pending-map.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { type RetryPolicy, retryDelayMs } from "../../connection/retry-policy.ts";
import type { CallOptions } from "../../connection/store.ts";
import { endedPromise } from "../../context/background.ts";
import { reasonOf } from "../../context/error-message.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { decodeJson } from "../../kv/codec.ts";
import { rangeRequest } from "../../kv/requests.ts";
import { isRefusal } from "../../session/errors.ts";
import { traceProcess } from "../../telemetry/tracing.ts";
import { prefetchCount } from "../option-rules.ts";
import { AdaptivePrefetch } from "../queue/adaptive-prefetch.ts";
import type { Consumer } from "../queue/consumer.ts";
import type { Delivery } from "../queue/delivery.ts";
import { Attempt, type AttemptLimits, type TaskContext } from "./attempt.ts";
import { ClaimedTask, type FinishOptions } from "./claimed-task.ts";
import type { FinishedRecord } from "./completion-watcher.ts";
import { watchControlKeys } from "./control-watch.ts";
import { outcomesOf, type TaskOutcome } from "./dependencies.ts";
import { DependencyResolver } from "./dependency-resolver.ts";
import { isNonRetryable, taskFailed, taskTimeout } from "./errors.ts";
import { type TaskWorkerEvents, WorkerEvents } from "./events.ts";
import { TaskHandle } from "./handle.ts";
import { KeyLimiter } from "./key-limiter.ts";
import { KeyedPromoter } from "./keyed-promoter.ts";
import type { KeyLimits } from "./options.ts";
import { type Job, MAX_INLINE_BYTES } from "./record.ts";
import { StartLimiter } from "./start-limiter.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** Options of a task worker. */
export interface TaskWorkerOptions {
  /** Maximum number of concurrent tasks; default 1. */
  readonly concurrency?: number;
  /** Older name of `concurrency`. */
  readonly capacity?: number;
}

export const WORKER: Spec<TaskWorkerOptions> = { concurrency: prefetchCount, capacity: olderNameOf("concurrency") };

export interface TaskWorkerParts {
  readonly typeContext: TaskTypeContext;
  readonly consumer: Consumer<Job>;
  readonly limits: AttemptLimits;
  readonly perKey: KeyLimits;
  readonly attempts: number;
  readonly retry: RetryPolicy;
}

type Handler = (input: never, context: TaskContext<never>) => unknown;

/** The outcome of an attempt. */
type Outcome =
  | { readonly type: "done"; readonly result: ByteString; readonly returned: unknown }
  | { readonly type: "failed"; readonly thrown: unknown };

/** Runs tasks of one type until `drain()` is called. */
export class TaskWorker implements AsyncDisposable {
  /** Resolves when the worker has stopped, and rejects with the error that stopped it, if any. */
  readonly ended: Promise<void>;
  readonly #parts: TaskWorkerParts;
  readonly #handler: Handler;
  readonly #running = new PendingMap<Attempt<unknown>, string>();
  readonly #cancelled = new Set<string>();
  readonly #stop = new AbortController();
  readonly #counts = { done: 0, failed: 0, cancelled: 0, retried: 0 };
  readonly #prefetch: AdaptivePrefetch;
  readonly #events = new WorkerEvents();
  readonly #starts: StartLimiter;

  /** @internal Use `TaskType.work()` or `TaskDefinition.start()`. */
  constructor(parts: TaskWorkerParts, handler: Handler, { concurrency = 1 }: TaskWorkerOptions) {
    this.#parts = parts;
    this.#handler = handler;
    this.#starts = new StartLimiter(parts.typeContext, parts.perKey);
    // Prefetch beyond the concurrency only if handlers are very fast. Otherwise prefetched tasks would wait while other
    // workers are idle.
    const setPrefetch = (prefetch: number): void => parts.consumer.aim(prefetch);
    this.#prefetch = new AdaptivePrefetch(
      parts.typeContext.store.clock,
      { concurrency, minPrefetch: concurrency },
      setPrefetch,
    );
    const watching = this.#watchControlKeys();
    // The worker must stop if it cannot receive cancellations. `ended` rejects with the error.
    watching.catch(() => parts.consumer.close());
    const runs = Array.from({ length: concurrency }, () => this.#run());
    const work = async (): Promise<void> => {
      await Promise.all(runs);
      this.#stop.abort();
      this.#starts.close();
      await watching;
    };
    this.ended = endedPromise(parts.typeContext.store, work());
  }

  /** IDs of the tasks that this worker is running. */
  get running(): readonly string[] {
    return [...this.#running.keys()];
  }

  /** Number of attempts on this worker, by outcome. */
  get counts(): Readonly<Record<"done" | "failed" | "cancelled" | "retried", number>> {
    return this.#counts;
  }

  /** Adds a listener for outcomes that this worker commits. Listeners are not awaited; their errors become warnings. */
  on<Name extends keyof TaskWorkerEvents>(event: Name, listener: (event: TaskWorkerEvents[Name]) => unknown): this {
    this.#events.on(event, listener);
    return this;
  }

  /** Removes a listener that was added with `on`. */
  off<Name extends keyof TaskWorkerEvents>(event: Name, listener: (event: TaskWorkerEvents[Name]) => unknown): this {
    this.#events.off(event, listener);
    return this;
  }

  /**
   * Shuts down gracefully: stops claiming tasks and waits for the running ones to finish.
   * @throws QuorateError `TIMEOUT`, `ABORTED`; the handlers are then aborted and their tasks go to other workers
   */
  async drain(options?: CallOptions): Promise<void> {
    options = checkOptions("worker.drain", options, type.CALL);
    const { consumer, typeContext } = this.#parts;
    using ctx = new OperationContext(typeContext.store.clock, options);
    try {
      await ctx.race(Promise.all([consumer.close(), this.ended]));
    } catch (error) {
      if (error instanceof QuorateError) for (const attempt of this.#running.values()) attempt.abort(error);
      throw error;
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.drain();
  }

  async #run(): Promise<void> {
    const { consumer } = this.#parts;
    const { promise: finished, resolve, reject } = Promise.withResolvers<void>();
    finished.catch(() => undefined);
    // The number of tasks whose outcome is not committed yet, plus one until this loop ends.
    let pending = 1;
    const onDone = (): void => {
      if (--pending === 0) resolve();
    };
    const onError = (error: unknown): void => {
      reject(error);
      void consumer.close();
    };
    for await (const first of consumer) {
      for (let next: Delivery<Job> | undefined = first; next !== undefined; next = consumer.poll()) {
        const delivery = next;
        pending++;
        // The next handler does not wait for the commit, so outcomes are batched. The prefetch count limits how many
        // are uncommitted.
        await new Promise<void>((onHandled) => void this.#process(delivery, onHandled).then(onDone, onError));
      }
    }
    onDone();
    await finished;
  }

  async #process(delivery: Delivery<Job>, onHandled: () => void): Promise<void> {
    let task: ClaimedTask | null = null;
    let attempt: Attempt<unknown> | null = null;
    const onStarted = (started: Attempt<unknown>): void => {
      attempt = started;
    };
    try {
      task = new ClaimedTask(this.#parts.typeContext, delivery, this.#parts.attempts);
      await this.#work(task, onStarted, onHandled);
    } catch (error) {
      if (task === null) throw error;
      await this.#handleError(task, attempt, error);
    } finally {
      onHandled();
    }
  }

  /**
   * Handles an error outside the handler. The task is left to another attempt, unless the error would recur on every
   * attempt, in which case the task fails. Rethrows `CLOSED` and any error that is not a `QuorateError`, which stops
   * the worker.
   */
  async #handleError(task: ClaimedTask, attempt: Attempt<unknown> | null, error: unknown, refusals = 0): Promise<void> {
    const { delivery } = task;
    if (!(error instanceof QuorateError) || hasCode(error, "CLOSED")) throw error;
    if (!delivery.held) return;
    if (!isRefusal(error) && !hasCode(error, "MALFORMED")) {
      return await this.#requeue(task, attempt).catch(() => undefined);
    }
    // Try to record the failure with its history. If the store rejects that, try without the history. If it rejects
    // that too, stop the worker.
    if (refusals === 0) task.recordFailure(error);
    else if (refusals === 1) task.dropHistory();
    else throw error;
    const reason = `it could not be started or completed: ${error.message}`;
    try {
      await this.#fail(task, reason, delivery.attempt, error);
    } catch (nextError) {
      await this.#handleError(task, attempt, nextError, refusals + 1);
    }
  }

  /**
   * Returns the task to the queue without counting the attempt. A first attempt that may have stored a checkpoint or
   * progress is counted, because the next attempt would otherwise be a first attempt too, and would not load the
   * checkpoint.
   */
  #requeue({ delivery, maxAttempts }: ClaimedTask, attempt: Attempt<unknown> | null): Promise<void> {
    const mayHaveState = delivery.attempt === 1 && attempt?.hasSavedState === true && maxAttempts > 1;
    return mayHaveState ? delivery.retry() : delivery.unused();
  }

  async #work(task: ClaimedTask, onStarted: (attempt: Attempt<unknown>) => void, onHandled: () => void): Promise<void> {
    const { delivery, maxAttempts } = task;
    const { id, queueMs } = delivery.value;
    const { typeContext, limits } = this.#parts;
    const { store, keys } = typeContext;
    const isLate = delivery.attempt === 1 && queueMs !== undefined && !(await this.#isWithinQueueTimeout(delivery));
    const state = await task.load();
    const willStart = !this.#cancelled.has(id) && !isLate && delivery.attempt <= maxAttempts;
    if (willStart && this.#starts.applies(delivery.value) && !(await this.#starts.acquire(delivery))) {
      return await this.#applyCancellation(id);
    }
    // Checked after the last await, so that any later cancellation finds the attempt in `#running`.
    if (this.#cancelled.has(id)) return await this.#finish(task, { state: "cancelled" });
    if (isLate) {
      const reason = taskTimeout("queue", queueMs).message;
      return await this.#fail(task, reason, 0, taskFailed(id, reason));
    }
    if (delivery.attempt > maxAttempts) {
      const reason = `its worker crashed or stalled in each of ${delivery.attempt - 1} attempts`;
      return await this.#fail(task, reason, delivery.attempt - 1, taskFailed(id, reason));
    }
    // The claim may have been lost, for example if another handler blocked the event loop for longer than the session's
    // TTL.
    if (!delivery.held) return;
    // Release the task if drain() began during the reads above: drain() would neither count nor abort a handler that
    // starts now.
    if (this.#parts.consumer.closing) return await delivery.unused();
    const dependencies = (): Promise<readonly TaskOutcome[]> => this.#dependencies(task);
    const { clock } = store;
    const description = `task ${JSON.stringify(typeContext.type)}`;
    const attempt = new Attempt<unknown>({ description, delivery, keys, clock, limits, state, dependencies });
    this.#running.set(id, attempt);
    onStarted(attempt);
    task.recordStart();
    try {
      const outcome = await this.#runHandler(delivery, attempt);
      onHandled();
      await this.#settle(task, attempt, outcome);
    } finally {
      attempt[Symbol.dispose]();
      // A retry of the same task may already have replaced the entry.
      if (this.#running.get(id) === attempt) this.#running.delete(id);
    }
  }

  /** Runs the handler until it returns or the attempt is aborted. A handler that ignores its signal is not awaited. */
  async #runHandler({ value }: Delivery<Job>, attempt: Attempt<unknown>): Promise<Outcome> {
    const ended = this.#prefetch.startHandler();
    try {
      const handler = this.#handler as (input: unknown, context: TaskContext) => unknown;
      const destination = { system: "quorate", kind: "task", name: this.#parts.typeContext.type } as const;
      const message = { id: value.id, headers: value.trace, attempt: attempt.attempt };
      return await traceProcess<Outcome>(destination, message, async () => {
        const result = await attempt.run(() => handler(value.input, attempt));
        return { type: "done", result: attempt.encodeResult(result), returned: result };
      });
    } catch (error) {
      // An aborted handler may throw any error, so the abort reason takes precedence.
      return { type: "failed", thrown: attempt.reason ?? error };
    } finally {
      ended();
    }
  }

  async #settle(task: ClaimedTask, attempt: Attempt<unknown>, outcome: Outcome): Promise<void> {
    const { delivery, maxAttempts } = task;
    if (!delivery.held) return;
    if (outcome.type === "done") {
      await this.#complete(task, outcome.result, attempt);
      const { type } = this.#parts.typeContext;
      return this.#events.emit("completed", {
        type,
        id: attempt.id,
        attempt: delivery.attempt,
        result: outcome.returned,
      });
    }
    // Check the abort reason, not the thrown error: a handler that awaits other tasks can throw the same error codes.
    const { reason } = attempt;
    if (hasCode(reason, "TASK_CANCELLED")) return await this.#finish(task, { state: "cancelled" });
    if (this.#parts.consumer.closing && hasCode(reason, "TIMEOUT", "ABORTED")) {
      return await this.#requeue(task, attempt);
    }
    const { thrown } = outcome;
    task.recordFailure(thrown);
    if (isNonRetryable(thrown) || delivery.attempt >= maxAttempts) {
      return await this.#fail(task, reasonOf(thrown), delivery.attempt, thrown);
    }
    this.#counts.retried += 1;
    await this.#retryLater(task, thrown);
  }

  async #retryLater(task: ClaimedTask, error: unknown): Promise<void> {
    const { typeContext, retry } = this.#parts;
    const { store, type } = typeContext;
    const { attempt } = task.delivery;
    const { id } = task.delivery.value;
    const reason = reasonOf(error);
    await task.retryIn(retryDelayMs(retry, attempt, store.random), reason);
    this.#events.emit("failed", { type, id, attempt, reason, error, willRetry: true });
    await this.#applyCancellation(id);
  }

  /** Cancels a task that this worker has just released, if the cancellation was requested while it held the task. */
  async #applyCancellation(id: string): Promise<void> {
    const { typeContext } = this.#parts;
    const { store, keys } = typeContext;
    const { count } = await store.range(rangeRequest(keys.cancellation(id), { countOnly: true }));
    if (count > 0) await new TaskHandle(typeContext, id, true).cancel();
  }

  #complete(task: ClaimedTask, result: ByteString, { effects, hasSavedState }: Attempt<unknown>): Promise<void> {
    const { attempt, value } = task.delivery;
    // If only one attempt is allowed, even attempt 1 may have state to delete: an earlier run may have saved a
    // checkpoint or progress, and then been requeued without being counted.
    const isClean = attempt === 1 && task.maxAttempts > 1 && !hasSavedState;
    if (result.length <= MAX_INLINE_BYTES) {
      const record = { state: "done", result: decodeJson(value.id, result), attempts: attempt } as const;
      return this.#finish(task, record, { effects, isClean });
    }
    const record = { state: "done", result: null, attempts: attempt, apart: true } as const;
    return this.#finish(task, record, { effects, isClean, result });
  }

  async #fail(task: ClaimedTask, reason: string, attempt: number, error: unknown): Promise<void> {
    await this.#finish(task, { state: "failed", reason, attempts: attempt });
    const { type } = this.#parts.typeContext;
    this.#events.emit("failed", { type, id: task.delivery.value.id, attempt, reason, error, willRetry: false });
  }

  async #finish(task: ClaimedTask, record: FinishedRecord, options?: FinishOptions): Promise<void> {
    await task.finish(record, options);
    this.#counts[record.state] += 1;
  }

  /** Returns true if the task's queue timeout has not expired, by the store's clock. */
  async #isWithinQueueTimeout({ value, signal }: Delivery<Job>): Promise<boolean> {
    const { store, keys } = this.#parts.typeContext;
    const { kvs } = await store.range(rangeRequest(keys.queueTimeout(value.id), { keysOnly: true }), { signal });
    return kvs.length > 0;
  }

  async #dependencies({ delivery, after }: ClaimedTask): Promise<readonly TaskOutcome[]> {
    const { store } = this.#parts.typeContext;
    using ctx = new OperationContext(store.clock, { signal: delivery.signal });
    return await outcomesOf(store, after, ctx);
  }

  async #watchControlKeys(): Promise<void> {
    const { typeContext, perKey, consumer } = this.#parts;
    const dependencyFailed = (id: string, reason: string): void => {
      const error = taskFailed(id, reason);
      this.#events.emit("failed", { type: typeContext.type, id, attempt: 0, reason, error, willRetry: false });
    };
    const resolver = new DependencyResolver(typeContext, (id) => consumer.rankFor(id), dependencyFailed);
    const limiter = new KeyLimiter(typeContext, perKey);
    const promoter = new KeyedPromoter(typeContext);
    const onCancellation = (id: string, isRequested: boolean): void => {
      if (!isRequested) return void this.#cancelled.delete(id);
      this.#cancelled.add(id);
      this.#running.get(id)?.cancel();
    };
    try {
      await watchControlKeys(typeContext, { resolver, limiter, promoter, onCancellation }, this.#stop.signal);
    } finally {
      resolver.close();
      limiter.close();
      promoter.close();
    }
  }
}
