/**
 * Runs tasks of one type with bounded concurrency. Unless its handlers are very fast, a worker claims a task only when
 * it has free capacity, so tasks do not wait on a busy worker while others are idle. Tasks with the same affinity go to
 * the same worker while it has capacity.
 */

import type { CallOptions } from "../../../client/connection/store.ts";
import { endedPromise } from "../../../client/context/background.ts";
import type { HandlerPool } from "../../../client/context/guesses/caller-scope.ts";
import { OperationContext } from "../../../client/context/operation-context.ts";
import { QuorateError } from "../../../errors.ts";
import { checkOptions, type Spec } from "../../../shared/arguments/check.ts";
import * as type from "../../../shared/arguments/rules.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import { prefetchCount, shutdownPolicy } from "../../checks/option-rules.ts";
import type { ShutdownPolicy } from "../../handlers/attempts/life-cycle.ts";
import { type BatchOptions, type BatchSettings, batchSettings } from "../../handlers/batches/options.ts";
import { batchLoop } from "../../handlers/batches/run-batches.ts";
import type { Outage } from "../../handlers/outages/outage.ts";
import { Settlements } from "../../handlers/settlements.ts";
import { type SharedLimit, sharedLimitOption } from "../../handlers/shared-limit.ts";
import { monitorDrain } from "../../handlers/wait-causes.ts";
import { AdaptivePrefetch } from "../../queue/delivery/adaptive-prefetch.ts";
import type { Delivery } from "../../queue/delivery/delivery.ts";
import type { Job } from "../format/task/record.ts";
import { StartLimiter } from "../limits/start-limiter.ts";
import type { Handler } from "./attempt/attempt.ts";
import { ClaimedTask } from "./attempt/claimed-task.ts";
import { HandlerLoops } from "./handler-loops.ts";
import { Resumer } from "./services/resumer.ts";
import { runServices } from "./services.ts";
import { ActivityRecorder } from "./shared/activity-recorder.ts";
import { RunSlots } from "./shared/run-slots.ts";
import { type TaskWorkerEvents, WorkerEvents } from "./shared/worker-events.ts";
import type { TaskWorkerParts } from "./shared/worker-parts.ts";
import { TaskBatch, type TaskBatchParts } from "./task-batch.ts";
import { TaskRunner } from "./task-runner.ts";
import { TaskSettler } from "./task-settler.ts";
import { UnavailableRuns } from "./unavailable-runs.ts";

/** Options of a task worker. */
export interface TaskWorkerOptions {
  /**
   * Maximum number of concurrent tasks; default 1. The worker prefetches more only while its handlers finish within
   * about 20 ms.
   */
  readonly concurrency?: number;
  /**
   * Drains this client's earlier workers of the type, such as one that a hot reload left running; default false. Their
   * running tasks finish. Without it, a second worker causes a warning, unless both have the same handler function or
   * were started without an `await` in between. A worker in another client of the process keeps running, with a warning.
   */
  readonly replace?: boolean;
  /**
   * Records the starts of concurrent tasks with `attempts: 1` in one write, which is much faster; default false. A crash
   * still repeats none of them, but can fail up to `concurrency` tasks whose handlers were never called, instead of one.
   */
  readonly sharedStarts?: boolean;
  /**
   * Starts a task that this client submits directly on this worker, if it has a free handler and no other task is waiting
   * for it; default false. This lowers the latency, but other workers get fewer of this client's tasks.
   * `run()` does this without the option.
   *
   * Either way, a task goes through the queue if:
   * - the worker is starting, has no free handler or has other tasks to claim. An expired claim or a lost notification
   *   can hide a waiting task for about a second;
   * - the type is paused or has `perType` limits, or the worker has a `sharedLimit` or a batch handler;
   * - it is among concurrent submissions that exceed 32 or the free handlers, or shares its write with an earlier one
   *   that takes the queue;
   * - it has `key`, `delayMs`, `after`, `affinity`, `debounce`, `unique`, a single attempt or an input over 64 KiB;
   * - it comes from a transaction, a schedule, `task.spawn()`, `send()` or `retry()`.
   */
  readonly eagerStart?: boolean;
  /** A limit on running tasks that this worker shares with others of its process, of any type. It turns off `eagerStart`. */
  readonly sharedLimit?: SharedLimit;
  /** What a shutdown does to a running attempt; default: the type's `onShutdown`. */
  readonly onShutdown?: ShutdownPolicy;
}

/** Options of `workBatch`. */
export interface TaskBatchOptions extends BatchOptions, Pick<TaskWorkerOptions, "sharedLimit"> {}

export const WORKER: Spec<TaskWorkerOptions> = {
  concurrency: prefetchCount,
  replace: type.boolean,
  sharedStarts: type.boolean,
  eagerStart: type.boolean,
  sharedLimit: sharedLimitOption,
  onShutdown: shutdownPolicy,
};

export type TaskBatching = Pick<TaskBatchParts, "handler" | "settings">;

/** Runs tasks of one type until `drain()` is called. */
export class TaskWorker<Out = unknown> implements AsyncDisposable {
  /** Resolves when the worker has stopped, and rejects with the error that stopped it, if any. */
  readonly ended: Promise<void>;
  readonly #parts: TaskWorkerParts;
  readonly #stop = new AbortController();
  readonly #events: WorkerEvents;
  readonly #settler: TaskSettler;
  readonly #runner: TaskRunner;
  readonly #outage: Outage;
  readonly #resumer: Resumer;
  readonly #pool: HandlerPool & { concurrency: number };
  readonly #loops: HandlerLoops;
  readonly #prefetch: AdaptivePrefetch;
  readonly #batchSettings: BatchSettings | null;
  /** Null unless backoffs are waited out in the worker. */
  readonly #slots: RunSlots | null;
  /** Without the parked runs. */
  #prefetchCount: number;
  /** The number of loops that have a task or a batch. */
  #busy = 0;
  #hasStopped = false;
  /** Null unless the worker is paused. Resolved when it is idle, or resumes. */
  #pause: PromiseWithResolvers<void> | null = null;

  /** @internal Use `TaskType.work()` or `TaskDefinition.start()`. */
  constructor(
    parts: TaskWorkerParts,
    handler: Handler | TaskBatching,
    { concurrency = 1, sharedLimit }: TaskWorkerOptions,
  ) {
    const { steps } = parts.metrics;
    parts = {
      ...parts,
      onStepDone: (name) => steps.addSuccess(name),
      onStepFailed: (event) => {
        steps.addFailure(event.step, event.error, event.id);
        this.#events.emitStepFailed(event);
      },
    };
    this.#parts = parts;
    this.#pool = { concurrency, sharedLimit, type: parts.typeContext.type };
    const activity = new ActivityRecorder(parts.typeContext);
    this.#events = new WorkerEvents(parts.typeContext.state.handlers, activity);
    // Prefetch beyond the concurrency only if handlers are very fast. Otherwise prefetched tasks would wait while other
    // workers are idle.
    const setPrefetch = (count: number): void => {
      this.#prefetchCount = count;
      parts.consumer.aim(count + this.#parked);
    };
    this.#prefetchCount = concurrency;
    this.#slots = typeof handler === "function" && (parts.steps.localBackoffMs ?? 0) > 0 ? this.#newSlots() : null;
    const prefetch = new AdaptivePrefetch(
      parts.typeContext.store.clock,
      { concurrency, minPrefetch: concurrency },
      setPrefetch,
      () => parts.consumer.ownsAllPartitions(),
    );
    this.#prefetch = prefetch;
    this.#batchSettings = typeof handler === "function" ? null : handler.settings;
    const { typeContext, perKey, overrides, usage } = parts;
    const starts = new StartLimiter(typeContext, perKey, overrides, usage, () => parts.consumer.closing);
    const unavailable = new UnavailableRuns(parts, starts, handler);
    this.#outage = unavailable.outage;
    this.#settler = new TaskSettler(parts, this.#events, unavailable);
    const isRunning = (id: string): boolean => this.#runner.running.get(id)?.isHeld === true;
    this.#resumer = new Resumer(parts.typeContext, parts.consumer.fleetView(), isRunning);
    const limit = parts.perType?.concurrency ?? parts.perType?.rate;
    // A new key's task would wait behind all prefetched ones, and they would count toward the type's limits.
    const prefetches = typeof handler === "function" && parts.perKey.fair !== true && limit === undefined;
    this.#runner = new TaskRunner(parts, {
      pool: this.#pool,
      isStopping: () => this.#isStopping,
      activeRuns: () => this.#busy - this.#parked,
      settler: this.#settler,
      prefetch: prefetches ? prefetch : null,
      resumer: this.#resumer,
      starts,
      unavailable,
    });
    parts.consumer.onClientClose((event, reason) => this.#runner.interrupt(event, reason));
    parts.consumer.unstarted().signal.addEventListener("abort", () => this.#runner.cache.close(), { once: true });
    parts.consumer.onUnreadable((delivery, reason) => this.#settler.failUnreadable(delivery, reason));
    const hasFreeHandler = (): boolean => this.#hasFreeHandler();
    const host = { runner: this.#runner, resumer: this.#resumer, events: this.#events, hasFreeHandler };
    const watching = outsideTrace(() => runServices(parts, host, this.#stop.signal));
    // The worker must stop if it cannot receive cancellations. `ended` rejects with the error.
    watching.catch(() => parts.consumer.close());
    const batchSettlements = new Settlements(parts.consumer);
    this.#loops = new HandlerLoops(
      typeof handler === "function"
        ? (retire) => this.#run(handler, retire)
        : this.#batchLoop(handler, batchSettlements),
      concurrency,
    );
    const running = this.#loops.ended.then(() => batchSettlements.finish());
    parts.consumer.onStopped(async () => {
      this.#outage.close();
      this.#hasStopped = true;
      this.#checkPause();
      const ended = Promise.allSettled([running, this.#loops.settled]);
      await Promise.all([activity.close(ended), this.#runner.keyWaits.wakeAll()]);
    });
    const work = async (): Promise<void> => {
      await running;
      this.#stop.abort();
      this.#runner.close();
      await watching;
    };
    this.ended = endedPromise(parts.typeContext.store, work());
  }

  /** IDs of the tasks that this worker is running. */
  get running(): readonly string[] {
    return [...this.#runner.running.keys()];
  }

  /** Number of attempts on this worker, by outcome. */
  get counts(): Readonly<Record<"done" | "failed" | "cancelled" | "retried", number>> {
    return this.#settler.counts;
  }

  /** The maximum number of concurrent tasks or batches. Change it with `setConcurrency()`. */
  get concurrency(): number {
    return this.#pool.concurrency;
  }

  /**
   * Changes the maximum number of concurrent tasks or batches. Running ones continue, even above a lower maximum.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  setConcurrency(concurrency: number): void {
    concurrency = Number(prefetchCount(concurrency, "worker.setConcurrency", "concurrency"));
    const { consumer, attempts, sharedSlots } = this.#parts;
    const batch = this.#batchSettings;
    const capacity =
      batch === null ? concurrency : batchSettings({ ...batch, concurrency }, { ...batch, attempts }).capacity;
    if (consumer.closing || concurrency === this.#pool.concurrency) return;
    this.#pool.concurrency = concurrency;
    if (sharedSlots !== undefined) sharedSlots.concurrency = concurrency;
    this.#prefetch.configure({ concurrency, minPrefetch: concurrency });
    consumer.setCapacity(capacity);
    this.#prefetchCount = capacity;
    this.#resize();
    this.#slots?.grant();
  }

  #newSlots(): RunSlots {
    const { typeContext, consumer } = this.#parts;
    const slots = new RunSlots({
      typeContext,
      pool: this.#pool,
      isStopping: () => this.#isStopping,
      onParkedChange: () => this.#resize(),
    });
    consumer.unstarted().signal.addEventListener("abort", () => slots.handOver(), { once: true });
    return slots;
  }

  get #isStopping(): boolean {
    return this.#parts.consumer.closing || this.#pause !== null;
  }

  get #parked(): number {
    return this.#slots?.parked ?? 0;
  }

  /** A parked run keeps its loop and its claim, so the worker gets one more of each. */
  #resize(): void {
    const { consumer } = this.#parts;
    consumer.aim(this.#prefetchCount + this.#parked);
    this.#loops.resize(this.#pool.concurrency + this.#parked);
    consumer.unstarted().wakeAll();
  }

  /**
   * Stops this worker from taking tasks, at once, and releases those that it has prefetched. Resolves when its running
   * tasks have finished, or it is resumed. A handler of this worker must therefore not await it.
   * @throws QuorateError `TIMEOUT`, `ABORTED`; the worker stays paused, and its handlers continue
   */
  async pause(options?: CallOptions): Promise<void> {
    options = checkOptions("worker.pause", options, type.CALL);
    const { consumer, typeContext } = this.#parts;
    this.#pause ??= Promise.withResolvers();
    consumer.pauseClaims(() => this.#checkPause());
    this.#runner.cache.suspendWaiting();
    this.#slots?.handOver();
    this.#checkPause();
    using ctx = new OperationContext(typeContext.store.clock, options);
    using _monitor = monitorDrain(typeContext.store, this.#pool, "pause()");
    await ctx.race(this.#pause.promise);
  }

  /** Lets this worker take tasks again after `pause()`. It does not resume a paused task type. */
  resume(): void {
    this.#pause?.resolve();
    this.#pause = null;
    this.#parts.consumer.resumeClaims();
  }

  /** Whether `pause()` is in effect on this worker. */
  isPaused(): boolean {
    return this.#pause !== null;
  }

  #checkPause(): void {
    if (this.#pause === null || this.#busy > 0) return;
    if (this.#hasStopped || this.#parts.consumer.isParked) this.#pause.resolve();
  }

  /** Adds a listener for what happens on this worker. Listeners are not awaited; their errors become warnings. */
  on<Name extends keyof TaskWorkerEvents>(
    event: Name,
    listener: (event: TaskWorkerEvents<Out>[Name]) => unknown,
  ): this {
    this.#events.on(event, listener as (event: unknown) => unknown);
    return this;
  }

  /** Removes a listener that was added with `on`. */
  off<Name extends keyof TaskWorkerEvents>(
    event: Name,
    listener: (event: TaskWorkerEvents<Out>[Name]) => unknown,
  ): this {
    this.#events.off(event, listener as (event: unknown) => unknown);
    return this;
  }

  /**
   * Shuts down gracefully: stops claiming tasks and waits for the running ones to finish. Near the end of `timeoutMs`, a
   * task goes to another worker instead of starting its next step.
   * @throws QuorateError `TIMEOUT`, `ABORTED`; `onShutdown` then decides whether the handlers continue, or their tasks go to other workers
   */
  async drain(options?: CallOptions): Promise<void> {
    options = checkOptions("worker.drain", options, type.CALL);
    const { consumer, typeContext } = this.#parts;
    const label = `worker.drain of ${JSON.stringify(typeContext.type)}`;
    using ctx = new OperationContext(typeContext.store.clock, { ...options, label });
    using _monitor = monitorDrain(typeContext.store, this.#pool);
    if (options.timeoutMs !== undefined) this.#runner.stopWithin(options.timeoutMs);
    try {
      await ctx.race(Promise.all([consumer.close(), this.ended]));
    } catch (error) {
      if (error instanceof QuorateError) this.#runner.interrupt("drainTimeout", error);
      throw error;
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.drain();
  }

  async #run(handler: Handler, retire: () => boolean): Promise<void> {
    const { consumer, sharedSlots } = this.#parts;
    const settlements = new Settlements(consumer);
    const buffer = consumer.unstarted();
    while (!retire()) {
      const next = buffer.poll();
      if (next === undefined) {
        buffer.throwIfFailed();
        if (buffer.isClosed) break;
        await buffer.untilChanged();
        continue;
      }
      const task = this.#taskOf(next, settlements);
      sharedSlots?.start([next]);
      if (task === null) {
        sharedSlots?.end();
        continue;
      }
      task.callerScope = { pool: this.#pool, taskId: next.value.id, isActive: true };
      task.slot = this.#slots?.enter(task);
      this.#busy += 1;
      // The next handler does not wait for the commit, so outcomes are batched. The prefetch count limits how many
      // are uncommitted.
      await new Promise<void>((onHandled) => {
        settlements.add(this.#runner.process(task, handler, onHandled));
      });
      // A cached run brings its own scope.
      task.callerScope.isActive = false;
      task.slot?.leave();
      sharedSlots?.end();
      this.#busy -= 1;
      this.#checkPause();
    }
    await settlements.finish();
  }

  #batchLoop(batching: TaskBatching, settlements: Settlements): (retire: () => boolean) => Promise<void> {
    const { consumer, sharedSlots } = this.#parts;
    const parts = { ...batching, settlements, runner: this.#runner, pool: this.#pool };
    const split = new WeakMap<Delivery<Job>, ClaimedTask>();
    const run = async (deliveries: readonly Delivery<Job>[]): Promise<readonly Delivery<Job>[]> => {
      const tasks = deliveries.flatMap((each) => split.get(each) ?? this.#taskOf(each, settlements) ?? []);
      this.#busy += 1;
      try {
        const again = tasks.length === 0 ? [] : await new TaskBatch(parts).run(tasks);
        for (const task of again) split.set(task.delivery, task);
        return again.map(({ delivery }) => delivery);
      } finally {
        this.#busy -= 1;
        this.#checkPause();
      }
    };
    const buffer = consumer.unstarted();
    // The successor with a cancelled task's unique key waits for its end. That needs no slot, because no handler is called.
    const endCancelled = (): void => {
      if (buffer.isClosed) return;
      const cancelled = buffer.remove((each) => each.held && this.#runner.hasCancellation(each));
      const tasks = cancelled.flatMap((each) => this.#taskOf(each, settlements) ?? []);
      if (tasks.length > 0) settlements.add(new TaskBatch(parts).run(tasks).then(() => undefined));
    };
    this.#runner.afterCancellation = endCancelled;
    // A request can also arrive before its task.
    return batchLoop(buffer, batching.settings, run, sharedSlots, endCancelled);
  }

  /** Stops the worker, and returns null, if the message is not a task. */
  #taskOf(delivery: Delivery<Job>, settlements: Settlements): ClaimedTask | null {
    try {
      return new ClaimedTask(this.#parts, delivery, this.#resumer);
    } catch (error) {
      settlements.add(Promise.reject(error));
      return null;
    }
  }

  #hasFreeHandler(): boolean {
    if (this.#pause !== null || this.#outage.isActive || this.#parts.consumer.closing) return false;
    return this.#busy - this.#parked < this.#pool.concurrency;
  }
}
