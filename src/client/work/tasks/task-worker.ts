/**
 * Works on tasks of one type, so many at once. It takes a task only when it has room for it, so that the least loaded
 * worker gets the next one; tasks of one affinity come to the same worker as long as that one has room.
 */

import { QuorateError } from "../../../errors.ts";
import { checkOptions, olderNameOf, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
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
import { Pace } from "../queue/adaptive-prefetch.ts";
import type { Consumer } from "../queue/consumer.ts";
import type { Delivery } from "../queue/delivery.ts";
import { Attempt, type AttemptLimits, type TaskContext } from "./attempt.ts";
import { ClaimedTask, type Ending } from "./claimed-task.ts";
import type { EndedRecord } from "./completion-watcher.ts";
import { followSignals } from "./control-watch.ts";
import { outcomesOf, type TaskOutcome } from "./dependencies.ts";
import { Joiner } from "./dependency-resolver.ts";
import { isFinal, taskFailed, taskTimeout } from "./errors.ts";
import { type TaskWorkerEvents, WorkerEvents } from "./events.ts";
import { TaskHandle } from "./handle.ts";
import { Gate } from "./key-limiter.ts";
import type { KeyLimits } from "./options.ts";
import { type Job, LARGEST_INLINE } from "./record.ts";
import type { TaskPlace } from "./type-context.ts";

/** Options of a task worker. */
export interface TaskWorkerOptions {
  /** Maximum number of concurrent tasks; default 1. */
  readonly concurrency?: number;
  /** Older name of `concurrency`. */
  readonly capacity?: number;
}

export const WORKER: Spec<TaskWorkerOptions> = { concurrency: prefetchCount, capacity: olderNameOf("concurrency") };

export interface TaskWorkerParts {
  readonly place: TaskPlace;
  readonly consumer: Consumer<Job>;
  readonly limits: AttemptLimits;
  readonly perKey: KeyLimits;
  readonly attempts: number;
  readonly retry: RetryPolicy;
}

type Handler = (input: never, context: TaskContext<never>) => unknown;

/** What becomes of an attempt. */
type Outcome =
  | { readonly is: "done"; readonly result: ByteString; readonly returned: unknown }
  | { readonly is: "failed"; readonly thrown: unknown };

/** Runs tasks of one type until `drain()` is called. */
export class TaskWorker implements AsyncDisposable {
  /** Resolves when the worker has stopped. @throws QuorateError the error that stopped it */
  readonly ended: Promise<void>;
  readonly #parts: TaskWorkerParts;
  readonly #handler: Handler;
  readonly #running = new PendingMap<Attempt<unknown>, string>();
  readonly #cancelled = new Set<string>();
  readonly #stop = new AbortController();
  readonly #counts = { done: 0, failed: 0, cancelled: 0, retried: 0 };
  readonly #pace: Pace;
  readonly #events = new WorkerEvents();

  /** @internal Definitions of tasks make them. */
  constructor(parts: TaskWorkerParts, handler: Handler, { concurrency = 1 }: TaskWorkerOptions) {
    this.#parts = parts;
    this.#handler = handler;
    // What it held beside would wait while others idle, unless it is done in no time.
    const aim = (prefetch: number): void => parts.consumer.aim(prefetch);
    this.#pace = new Pace(parts.place.store.clock, { concurrency, least: concurrency }, aim);
    const watching = this.#followSignals();
    // Deaf to cancellations it must not go on; `ended` says why.
    watching.catch(() => parts.consumer.close());
    const runs = Array.from({ length: concurrency }, () => this.#run());
    const work = async (): Promise<void> => {
      await Promise.all(runs);
      this.#stop.abort();
      await watching;
    };
    this.ended = endedPromise(parts.place.store, work());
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
    options = checkOptions("worker.drain", options, is.CALL);
    const { consumer, place } = this.#parts;
    using ctx = new OperationContext(place.store.clock, options);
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
    // This loop, and the tasks whose outcome is not committed yet.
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
        // The next handler does not wait for the commit, so outcomes are batched. The prefetch count bounds them.
        await new Promise<void>((handled) => void this.#take(delivery, handled).then(onDone, onError));
      }
    }
    onDone();
    await finished;
  }

  async #take(delivery: Delivery<Job>, handled: () => void): Promise<void> {
    let task: ClaimedTask | null = null;
    let attempt: Attempt<unknown> | null = null;
    const begun = (begins: Attempt<unknown>): void => {
      attempt = begins;
    };
    try {
      task = new ClaimedTask(this.#parts.place, delivery, this.#parts.attempts);
      await this.#work(task, begun, handled);
    } catch (error) {
      if (task === null) throw error;
      await this.#giveUp(task, attempt, error);
    } finally {
      handled();
    }
  }

  /** Something came in between. Another has it, or will get it, unless the same would happen at each attempt. */
  async #giveUp(task: ClaimedTask, attempt: Attempt<unknown> | null, error: unknown, refusals = 0): Promise<void> {
    const { delivery } = task;
    if (!(error instanceof QuorateError) || hasCode(error, "CLOSED")) throw error;
    if (!delivery.held) return;
    if (!isRefusal(error) && !hasCode(error, "MALFORMED")) {
      return await this.#giveBack(task, attempt).catch(() => undefined);
    }
    // Record the failure with its history, then without it, and only then stop the worker.
    if (refusals === 0) task.recordFailure(error);
    else if (refusals === 1) task.dropHistory();
    else throw error;
    const reason = `it could not be started or completed: ${error.message}`;
    try {
      await this.#fail(task, reason, delivery.attempt, error);
    } catch (again) {
      await this.#giveUp(task, attempt, again, refusals + 1);
    }
  }

  /** Not counted, unless the next attempt were the first again, which looks for no checkpoint. */
  #giveBack({ delivery, maxAttempts }: ClaimedTask, attempt: Attempt<unknown> | null): Promise<void> {
    const leavesSome = delivery.attempt === 1 && attempt?.keeps === true && maxAttempts > 1;
    return leavesSome ? delivery.retry() : delivery.unused();
  }

  async #work(task: ClaimedTask, begun: (attempt: Attempt<unknown>) => void, handled: () => void): Promise<void> {
    const { delivery, maxAttempts } = task;
    const { id, queueMs } = delivery.value;
    const { place, limits } = this.#parts;
    const { store, keys } = place;
    const isLate = delivery.attempt === 1 && queueMs !== undefined && !(await this.#isInTime(delivery));
    const state = await task.load();
    // After all that takes time: a cancellation that comes from now on finds the attempt.
    if (this.#cancelled.has(id)) return await this.#end(task, { state: "cancelled" });
    if (isLate) {
      const reason = taskTimeout("queue", queueMs).message;
      return await this.#fail(task, reason, 0, taskFailed(id, reason));
    }
    if (delivery.attempt > maxAttempts) {
      const reason = `its worker crashed or stalled in each of ${delivery.attempt - 1} attempts`;
      return await this.#fail(task, reason, delivery.attempt - 1, taskFailed(id, reason));
    }
    // As behind a handler that let nothing else run for longer than the session lives.
    if (!delivery.held) return;
    // drain() began during the reads above. It would neither count nor abort a handler that starts now.
    if (this.#parts.consumer.closing) return await delivery.unused();
    const dependencies = (): Promise<readonly TaskOutcome[]> => this.#dependencies(task);
    const { clock } = store;
    const what = `task ${JSON.stringify(place.type)}`;
    const attempt = new Attempt<unknown>({ what, delivery, keys, clock, limits, state, dependencies });
    this.#running.set(id, attempt);
    begun(attempt);
    task.recordStart();
    try {
      const outcome = await this.#outcome(delivery, attempt);
      handled();
      await this.#settle(task, attempt, outcome);
    } finally {
      attempt[Symbol.dispose]();
      // Tried again already, perhaps.
      if (this.#running.get(id) === attempt) this.#running.delete(id);
    }
  }

  /** What the handler does, or what ends it first: one that does not listen to its signal is not waited for. */
  async #outcome({ value }: Delivery<Job>, attempt: Attempt<unknown>): Promise<Outcome> {
    const ended = this.#pace.begin();
    try {
      const handler = this.#handler as (input: unknown, context: TaskContext) => unknown;
      const destination = { system: "quorate", kind: "task", name: this.#parts.place.type } as const;
      const message = { id: value.id, headers: value.trace, attempt: attempt.attempt };
      return await traceProcess<Outcome>(destination, message, async () => {
        const result = await attempt.run(() => handler(value.input, attempt));
        return { is: "done", result: attempt.encodeResult(result), returned: result };
      });
    } catch (error) {
      // A handler that was told to stop says so in its own words.
      return { is: "failed", thrown: attempt.reason ?? error };
    } finally {
      ended();
    }
  }

  async #settle(task: ClaimedTask, attempt: Attempt<unknown>, outcome: Outcome): Promise<void> {
    const { delivery, maxAttempts } = task;
    if (!delivery.held) return;
    if (outcome.is === "done") {
      await this.#done(task, outcome.result, attempt);
      const { type } = this.#parts.place;
      return this.#events.emit("completed", {
        type,
        id: attempt.id,
        attempt: delivery.attempt,
        result: outcome.returned,
      });
    }
    // Of other tasks that it waits for a handler may tell the same: what ended this one is the attempt's own reason.
    const { reason } = attempt;
    if (hasCode(reason, "TASK_CANCELLED")) return await this.#end(task, { state: "cancelled" });
    if (this.#parts.consumer.closing && hasCode(reason, "TIMEOUT", "ABORTED")) {
      return await this.#giveBack(task, attempt);
    }
    const { thrown } = outcome;
    task.recordFailure(thrown);
    if (isFinal(thrown) || delivery.attempt >= maxAttempts) {
      return await this.#fail(task, reasonOf(thrown), delivery.attempt, thrown);
    }
    this.#counts.retried += 1;
    await this.#retryLater(task, thrown);
  }

  async #retryLater(task: ClaimedTask, error: unknown): Promise<void> {
    const { place, retry } = this.#parts;
    const { store, keys, type } = place;
    const { attempt } = task.delivery;
    const { id } = task.delivery.value;
    const reason = reasonOf(error);
    await task.retryIn(retryDelayMs(retry, attempt, store.random), reason);
    this.#events.emit("failed", { type, id, attempt, reason, error, willRetry: true });
    // Who cancelled it just before has told who had it.
    const { count } = await store.range(rangeRequest(keys.cancellation(id), { countOnly: true }));
    if (count > 0) await new TaskHandle(place, id, true).cancel();
  }

  #done(task: ClaimedTask, result: ByteString, { effects, keeps }: Attempt<unknown>): Promise<void> {
    const { attempt, value } = task.delivery;
    // An only attempt may follow one that was given up and not counted.
    const isClean = attempt === 1 && task.maxAttempts > 1 && !keeps;
    if (result.length <= LARGEST_INLINE) {
      const record = { state: "done", result: decodeJson(value.id, result), attempts: attempt } as const;
      return this.#end(task, record, { effects, isClean });
    }
    const record = { state: "done", result: null, attempts: attempt, apart: true } as const;
    return this.#end(task, record, { effects, isClean, result });
  }

  async #fail(task: ClaimedTask, reason: string, attempt: number, error: unknown): Promise<void> {
    await this.#end(task, { state: "failed", reason, attempts: attempt });
    const { type } = this.#parts.place;
    this.#events.emit("failed", { type, id: task.delivery.value.id, attempt, reason, error, willRetry: false });
  }

  async #end(task: ClaimedTask, record: EndedRecord, ending?: Ending): Promise<void> {
    await task.finish(record, ending);
    this.#counts[record.state] += 1;
  }

  /** Whether its time in the queue is not over, by the store's time. */
  async #isInTime({ value, signal }: Delivery<Job>): Promise<boolean> {
    const { store, keys } = this.#parts.place;
    const { kvs } = await store.range(rangeRequest(keys.ticket(value.id), { keysOnly: true }), { signal });
    return kvs.length > 0;
  }

  async #dependencies({ delivery, after }: ClaimedTask): Promise<readonly TaskOutcome[]> {
    const { store } = this.#parts.place;
    using ctx = new OperationContext(store.clock, { signal: delivery.signal });
    return await outcomesOf(store, after, ctx);
  }

  async #followSignals(): Promise<void> {
    const { place, perKey, consumer } = this.#parts;
    const dependencyFailed = (id: string, reason: string): void => {
      const error = taskFailed(id, reason);
      this.#events.emit("failed", { type: place.type, id, attempt: 0, reason, error, willRetry: false });
    };
    const joiner = new Joiner(place, (id) => consumer.turnOf(id), dependencyFailed);
    const gate = new Gate(place, perKey);
    const cancelled = (id: string, wanted: boolean): void => {
      if (!wanted) return void this.#cancelled.delete(id);
      this.#cancelled.add(id);
      this.#running.get(id)?.cancel();
    };
    try {
      await followSignals(place, { joiner, gate, cancelled }, this.#stop.signal);
    } finally {
      joiner.close();
      gate.close();
    }
  }
}
