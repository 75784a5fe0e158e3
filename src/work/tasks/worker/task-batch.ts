/**
 * One call of a batch handler. Each task takes its usual path through `TaskRunner`, with a handler that waits for the
 * shared call. A task that ends before it, such as a cancelled one, is left out.
 */

import { withoutContext } from "../../../client/context/async-context.ts";
import { type HandlerPool, runInCallerScope } from "../../../client/context/guesses/caller-scope.ts";
import { inHandlerTime } from "../../../client/context/handler-time.ts";
import { outsideHoldScope } from "../../../client/context/hold-scope.ts";
import { traceBatch } from "../../../client/telemetry/tracing.ts";
import { asContext } from "../../../shared/arguments/context.ts";
import { advance } from "../../handlers/attempts/life-cycle.ts";
import type { BatchSettings } from "../../handlers/batches/options.ts";
import {
  type ItemOutcome,
  outcomesOf,
  warnAboutLate,
  warnAboutSplit,
  warnIfThrown,
} from "../../handlers/batches/results.ts";
import { yieldIfHeld } from "../../handlers/event-loop-share.ts";
import { NonRetryableError } from "../../handlers/non-retryable.ts";
import type { Settlements } from "../../handlers/settlements.ts";
import { taskTimeout } from "../format/errors.ts";
import type { Attempt, Handler, OutcomeSink } from "./attempt/attempt.ts";
import type { ClaimedTask } from "./attempt/claimed-task.ts";
import { attemptOf } from "./attempt/handler-context.ts";
import { type BatchContext, BatchItem, type TaskBatchHandler } from "./batch-task.ts";
import type { TaskRunner } from "./task-runner.ts";

export interface TaskBatchParts {
  readonly handler: TaskBatchHandler<unknown, unknown>;
  readonly settings: BatchSettings;
  readonly runner: TaskRunner;
  readonly pool: HandlerPool;
  readonly settlements: Settlements;
}

/** A task whose handler is waiting. */
interface Member extends OutcomeSink {
  /** Whether the handler has called one of its methods. */
  isSettled: boolean;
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
  #lastHandled: Member | undefined;

  constructor(parts: TaskBatchParts) {
    this.#parts = parts;
  }

  /** Returns the tasks that must run again. A handler that ignores the abort of all its tasks is not awaited. */
  async run(tasks: readonly ClaimedTask[]): Promise<readonly ClaimedTask[]> {
    this.#starting = this.#running = tasks.length;
    for (const [at, task] of tasks.entries()) this.#start(task, at);
    await this.#ready.promise;
    const yielding = yieldIfHeld(this.#parts.settings.clock);
    if (yielding !== undefined) await yielding;
    const members = this.#members.filter(({ attempt }) => attempt.reason === null);
    const controller = new AbortController();
    const call = members.length > 0 ? this.#call(members, controller.signal) : undefined;
    await this.#handled.promise;
    if (call !== undefined && !this.#hasEnded) {
      const last = this.#lastHandled;
      if (last?.isSettled === true) await this.#awaitRest(call, last.attempt.timeoutMs, controller);
      else controller.abort(last?.attempt.reason);
    }
    return tasks.filter(({ batchState }) => batchState === "split");
  }

  /** A handler that has settled its tasks still counts for `concurrency` and a drain, but no attempt times it any more. */
  async #awaitRest(call: Promise<void>, timeoutMs: number, controller: AbortController): Promise<void> {
    if (timeoutMs === Number.POSITIVE_INFINITY) return await call;
    const { settings } = this.#parts;
    const { promise: expired, resolve } = Promise.withResolvers<void>();
    const timer = settings.clock.after(timeoutMs, resolve);
    await Promise.race([call, expired]);
    timer.cancel();
    if (this.#hasEnded) return;
    warnAboutLate(settings, `was aborted ${timeoutMs} ms after it had settled all its items, whose outcomes stand`);
    controller.abort(taskTimeout("run", timeoutMs));
  }

  #settle(member: Member, { type, value }: ItemOutcome): void {
    if (member.isSettled || member.attempt.reason !== null) return;
    if (this.#hasEnded) {
      return warnAboutLate(
        this.#parts.settings,
        "settled a task after it had ended, which has no effect: await the work of every item",
      );
    }
    member.isSettled = true;
    const isPromise = typeof (value as Partial<PromiseLike<unknown>> | null)?.then === "function";
    if (type === "result" && !isPromise) member.attempt.captureResult(value);
    (type === "result" ? member.resolve : member.reject)(value);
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
      this.#lastHandled = this.#members[at];
      if (--this.#running === 0) this.#handled.resolve();
    };
    const join: Handler = (input, context) =>
      new Promise((resolve, reject) => {
        if (task.hasStoredSteps || task.hasCleanups) {
          throw new NonRetryableError(
            "it has durable steps, which a batch handler cannot run: it needs a worker from work()",
          );
        }
        const attempt = attemptOf(context) as Attempt<unknown>;
        const settle = (outcome: ItemOutcome): void => this.#settle(member, outcome);
        const member: Member = { task, attempt, input, resolve, reject, settle, isSettled: false };
        this.#members[at] = member;
        onReady();
      });
    task.batchState = "alone";
    this.#parts.settlements.add(this.#parts.runner.process(task, join, onHandled));
  }

  async #call(members: readonly Member[], signal: AbortSignal): Promise<void> {
    const { handler, pool, settings } = this.#parts;
    if (members.length > 1) for (const { task } of members) task.batchState = "shared";
    const items = members.map((member) => new BatchItem(member.input, member.attempt, member));
    const scope = { pool, isActive: true };
    const call = (given: readonly BatchItem[]): unknown =>
      inHandlerTime(settings.clock, () => runInCallerScope(scope, () => handler(given, contextOf(members, signal))));
    const destination = { system: "quorate", kind: "task", name: pool.type ?? "" } as const;
    const traced = members.map(({ task: { delivery } }) => ({
      headers: delivery.value.trace,
      attempt: delivery.attempt,
    }));
    const outcomes = await outcomesOf(items, { ...settings, storesResults: true }, (given) =>
      withoutContext(() => traceBatch(destination, traced, () => outsideHoldScope(() => call(given)))),
    );
    scope.isActive = false;
    this.#hasEnded = true;
    let isSplit = false;
    for (const [at, { type, value }] of outcomes.entries()) {
      const { task, attempt, resolve, reject, isSettled } = members[at] as Member;
      if (isSettled) continue;
      const next = type === "unattributed" ? advance(attempt.phase, "throwInBatch", attempt.facts) : null;
      if (next !== null) task.batchState = "thrown";
      isSplit ||= next?.action === "split";
      (type === "result" ? resolve : reject)(value);
    }
    if (members.every(({ isSettled }) => isSettled)) warnIfThrown(settings, outcomes[0]);
    if (isSplit) warnAboutSplit(settings, outcomes[0]?.value);
  }
}

function contextOf(members: readonly Member[], signal: AbortSignal): BatchContext {
  let isUsed = false;
  return asContext({
    get signal() {
      // Reading an attempt's signal tells a closing client that its handler can be stopped.
      // oxlint-disable-next-line typescript/no-meaningless-void-operator -- the getter records the read
      if (!isUsed) for (const { attempt } of members) void attempt.signal;
      isUsed = true;
      return signal;
    },
    heartbeat: () => {
      for (const { attempt, isSettled } of members) if (!isSettled) attempt.heartbeat();
    },
  });
}
