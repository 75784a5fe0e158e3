/**
 * One call of a batch handler. Each task takes its usual path through `TaskRunner`, with a handler that waits for the
 * shared call. A task that ends before it, such as a cancelled one, is left out.
 */
import { type HandlerPool, runInCallerScope } from "../../../context/guesses/caller-scope.ts";
import { outsideHoldScope } from "../../../context/hold-scope.ts";
import { traceBatch } from "../../../telemetry/tracing.ts";
import { advance } from "../../attempts/life-cycle.ts";
import type { BatchSettings } from "../../batches/options.ts";
import { outcomesOf, warnAboutSplit } from "../../batches/results.ts";
import { NonRetryableError } from "../../non-retryable.ts";
import type { Settlements } from "../../settlements.ts";
import type { Attempt, Handler } from "./attempt.ts";
import { type BatchContext, type BatchHandler, BatchItem } from "./batch-task.ts";
import type { ClaimedTask } from "./claimed-task.ts";
import { attemptOf } from "./handler-context.ts";
import type { TaskRunner } from "./task-runner.ts";

export interface TaskBatchParts {
  readonly handler: BatchHandler<unknown, unknown>;
  readonly settings: BatchSettings;
  readonly runner: TaskRunner;
  readonly pool: HandlerPool;
  readonly settlements: Settlements;
}

/** A task whose handler is waiting. */
interface Member {
  readonly task: ClaimedTask;
  readonly attempt: Attempt<unknown>;
  readonly input: unknown;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
}

export class TaskBatch {
  readonly #parts: TaskBatchParts;
  /** Sparse, in the order of the tasks. */
  readonly #members: Member[] = [];
  readonly #ready = Promise.withResolvers<void>();
  readonly #handled = Promise.withResolvers<void>();
  #starting = 0;
  #running = 0;
  #hasEnded = false;

  constructor(parts: TaskBatchParts) {
    this.#parts = parts;
  }

  /** Returns the tasks that must run again. A handler that ignores the abort of all its tasks is not awaited. */
  async run(tasks: readonly ClaimedTask[]): Promise<readonly ClaimedTask[]> {
    this.#starting = this.#running = tasks.length;
    for (const [at, task] of tasks.entries()) this.#start(task, at);
    await this.#ready.promise;
    const members = this.#members.filter(({ attempt }) => attempt.reason === null);
    const controller = new AbortController();
    if (members.length > 0) void this.#call(members, controller.signal);
    await this.#handled.promise;
    if (!this.#hasEnded) controller.abort(members.at(-1)?.attempt.reason);
    return tasks.filter(({ batchState }) => batchState === "split");
  }

  #start(task: ClaimedTask, at: number): void {
    let state: "starting" | "ready" | "handled" = "starting";
    const onReady = (): void => {
      if (state !== "starting") return;
      state = "ready";
      if (--this.#starting === 0) this.#ready.resolve();
    };
    const onHandled = (): void => {
      if (state === "handled") return;
      onReady();
      state = "handled";
      if (--this.#running === 0) this.#handled.resolve();
    };
    const join: Handler = (input, context) =>
      new Promise((resolve, reject) => {
        if (task.hasStoredSteps || task.hasCleanups) {
          throw new NonRetryableError(
            "it has durable steps, which a batch handler cannot run: retry() it with a worker from work()",
          );
        }
        this.#members[at] = { task, attempt: attemptOf(context) as Attempt<unknown>, input, resolve, reject };
        onReady();
      });
    task.batchState = "alone";
    this.#parts.settlements.add(this.#parts.runner.process(task, join, onHandled));
  }

  async #call(members: readonly Member[], signal: AbortSignal): Promise<void> {
    const { handler, pool, settings } = this.#parts;
    if (members.length > 1) for (const { task } of members) task.batchState = "shared";
    const items = members.map(({ input, attempt }) => new BatchItem(input, attempt));
    const scope = { pool, isActive: true };
    const call = (given: readonly BatchItem[]): unknown =>
      runInCallerScope(scope, () => handler(given, contextOf(members, signal)));
    const destination = { system: "quorate", kind: "task", name: pool.type ?? "" } as const;
    const traced = members.map(({ task: { delivery } }) => ({
      headers: delivery.value.trace,
      attempt: delivery.attempt,
    }));
    const outcomes = await outcomesOf(items, (given) =>
      traceBatch(destination, traced, () => outsideHoldScope(() => call(given))),
    );
    scope.isActive = false;
    this.#hasEnded = true;
    for (const [at, { type, value }] of outcomes.entries()) {
      const { task, attempt, resolve, reject } = members[at] as Member;
      const next = type === "unattributed" ? advance(attempt.phase, "throwInBatch", attempt.facts) : null;
      if (next?.action === "split") task.batchState = "thrown";
      (type === "result" ? resolve : reject)(value);
    }
    if (members.some(({ task }) => task.batchState === "thrown")) warnAboutSplit(settings, outcomes[0]?.value);
  }
}

function contextOf(members: readonly Member[], signal: AbortSignal): BatchContext {
  let isUsed = false;
  return {
    get signal() {
      // Reading an attempt's signal tells a closing client that its handler can be stopped.
      if (!isUsed) for (const { attempt } of members) void attempt.signal;
      isUsed = true;
      return signal;
    },
    heartbeat: () => {
      for (const { attempt } of members) attempt.heartbeat();
    },
  };
}
