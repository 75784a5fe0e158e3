/** Commits what follows an attempt, and reports it to the worker's counters and listeners. */

import { reasonOf } from "../../../client/context/error-message.ts";
import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import { snoozeDelayOf } from "../../../client/context/snooze.ts";
import { rangeRequest } from "../../../client/kv/requests.ts";
import { clusterContext } from "../../../client/session/cluster-context.ts";
import { fenced, isRefusal } from "../../../client/session/errors.ts";
import { assert, QuorateError } from "../../../errors.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { handlerRetryDelayMs } from "../../handlers/handler-retry.ts";
import type { Run } from "../../handlers/outages/outage.ts";
import { CLOSED_IN_LAST_ATTEMPT, endsWithin } from "../../handlers/shutdown.ts";
import type { Delivery } from "../../queue/delivery/delivery.ts";
import { completeCancellations } from "../admin/changes/cancel.ts";
import { describeKey, unstorable } from "../admin/messages/key-check.ts";
import { taskFailed } from "../format/errors.ts";
import { valueOf } from "../format/steps/step-format.ts";
import { Effects } from "../format/task/effects.ts";
import { memberOf } from "../format/task/group-format.ts";
import { notStoredOf } from "../format/task/large-value.ts";
import { decodeValue, type FinishedRecord, MAX_INLINE_BYTES } from "../format/task/record.ts";
import type { Postponement } from "../run/state.ts";
import { warnEffectsAfterCompletion } from "../run/step-warnings.ts";
import type { Attempt } from "./attempt/attempt.ts";
import { ABORTED_WORK_MS, awaitCancelledMember } from "./attempt/cancelled-members.ts";
import type { ClaimedTask } from "./attempt/claimed-task.ts";
import { refusalToRead, shouldWait, warnPlainTaskFails } from "./attempt/decryption-check.ts";
import type { FinishOptions } from "./attempt/finish.ts";
import { type Outcome, type Settlement, settlementOf } from "./attempt/settlement.ts";
import { failUnreadable } from "./attempt/unreadable.ts";
import { warnEmptyHandOver } from "./shared/stalls.ts";
import type { WorkerEvents } from "./shared/worker-events.ts";
import type { TaskWorkerParts } from "./shared/worker-parts.ts";
import type { UnavailableRuns } from "./unavailable-runs.ts";

/** How long a task waits after the store has refused its outcome: as a delayed task, or else under its claim. */
const REFUSED_DELAY_MS = 30_000;
const REFUSED_HOLD_MS = 2_000;

export class TaskSettler {
  readonly counts = { done: 0, failed: 0, cancelled: 0, retried: 0 };
  readonly #parts: TaskWorkerParts;
  readonly #events: WorkerEvents;
  readonly #unavailable: UnavailableRuns;

  constructor(parts: TaskWorkerParts, events: WorkerEvents, unavailable: UnavailableRuns) {
    this.#unavailable = unavailable;
    this.#parts = parts;
    this.#events = events;
  }

  settle(settlement: Settlement): Promise<void> {
    const { task, action } = settlement;
    // A split looks for a commit itself, after it has ended the run.
    const mayHaveCommitted = task.hasCompletions && action !== "abandon" && action !== "split";
    return mayHaveCommitted ? this.#performUnlessCommitted(settlement) : this.#perform(settlement);
  }

  async #performUnlessCommitted({ task, attempt, outcome, action }: Settlement): Promise<void> {
    const notCommitted = action === "complete" && task.completions.has() ? task.completions.onReturn() : null;
    if (await this.completeIfCommitted(task, attempt.effectList)) return;
    if (notCommitted !== null) outcome = { type: "throw", thrown: await notCommitted() };
    // A step whose transaction has committed is stored now, which renews the task's attempts.
    await this.#perform(settlementOf(task, attempt, outcome));
  }

  #perform(settlement: Settlement): Promise<void> {
    const { task, attempt, outcome, event, action } = settlement;
    const thrown = outcome.type === "throw" ? outcome.thrown : undefined;
    const { refused } = task;
    if (refused !== null && (action === "snooze" || action === "postpone"))
      return this.#yield(attempt, () => this.#unavailable.giveBack(task, refused, attempt));
    switch (action) {
      case "complete":
        assert(outcome.type === "return", "a task completes without a result");
        return this.#completeRun(task, attempt, outcome);
      case "fail":
        return this.#failRun(settlement, thrown);
      case "cancel":
        return this.cancel(task, attempt);
      case "retry":
      case "redeliver":
        return this.#retryLater(task, thrown, action === "redeliver");
      case "release":
        if (event === "handOver" && task.delivery.hasRunBefore && attempt.steps?.activity.hasRunStep === false) {
          const leavesBackoff = task.slot !== undefined && attempt.steps.activity.hasBackedOff;
          if (!leavesBackoff) warnEmptyHandOver(this.#parts.typeContext, attempt.id);
        }
        return task.handBack();
      case "snooze":
        return this.#yield(attempt, () => task.release({ type: "snooze", delayMs: snoozeDelayOf(thrown) ?? 0 }));
      case "postpone": {
        const { abort } = attempt.runState;
        assert(abort?.event === "postpone", "a task is postponed without a reason");
        return this.#yield(attempt, () => this.#postpone(task, attempt, abort));
      }
      case "suspend":
        assert(outcome.type === "suspend", "a task is suspended without a wait");
        return attempt
          .flush()
          .then(() =>
            refused === null
              ? task.suspend(outcome.suspension)
              : this.#unavailable.suspend(task, refused, attempt, outcome.suspension),
          );
      case "continue":
        assert(outcome.type === "continue", "a task continues without an input");
        return this.#yield(attempt, () => task.continueWith(outcome.input, attempt.effectList));
      case "split":
        return this.#split(task, attempt);
      case "abandon":
        return Promise.resolve();
    }
  }

  #completeRun(
    task: ClaimedTask,
    { id, attempt, effectList }: Attempt<unknown>,
    { result, returned }: Extract<Outcome, { readonly type: "return" }>,
  ): Promise<void> {
    if (task.isCleaningUp) return this.finish(task, { state: "cancelled" });
    const event = { type: this.#parts.typeContext.type, id, attempt, result: returned };
    const options = { effects: effectList, hasResult: returned !== undefined };
    return this.#complete(task, result, options).then(() => this.#events.emit("completed", event));
  }

  async #failRun({ task, attempt, event }: Settlement, thrown: unknown): Promise<void> {
    const isClosed = event === "longGrace";
    const error = isClosed ? attempt.reason : thrown;
    task.journal.recordFailure(error);
    if (event !== "undecryptable" && !isClosed) attempt.steps?.recordFailure(error);
    // A failed task keeps its last checkpoint, which the handler may not have awaited.
    await attempt.flush();
    await this.fail(task, isClosed ? CLOSED_IN_LAST_ATTEMPT : reasonOf(error), attempt.attempt, error);
  }

  /** Gives up a task that runs again later, once its checkpoints are written. */
  async #yield(attempt: Attempt<unknown>, release: () => Promise<void>): Promise<void> {
    await attempt.flush();
    await release();
    await this.applyCancellation(attempt.id);
  }

  /** Leaves a task to a worker that can read it, without using an attempt, or else fails it. */
  async refuse(task: ClaimedTask, run: Run, error: QuorateError, checkpoint: ByteString | null): Promise<void> {
    if (await shouldWait(this.#parts.typeContext, task, error, checkpoint)) {
      const refusal = refusalToRead(this.#parts.typeContext, task.delivery.value.id, error);
      await this.#unavailable.giveBack(task, this.#unavailable.refuse(task, run, refusal), null);
      return await this.applyCancellation(task.delivery.value.id);
    }
    if (error.code === "NOT_ENCRYPTED") warnPlainTaskFails(this.#parts.typeContext, task.delivery.value.id);
    task.journal.recordFailure(error);
    await this.fail(task, reasonOf(error), task.delivery.attempt, error);
  }

  async #postpone(task: ClaimedTask, attempt: Attempt<unknown>, { reason, delayMs }: Postponement): Promise<void> {
    if (reason.code === "CHANGED_PATH") await this.#unavailable.refundRates(task, attempt);
    // Without a delay, the task only needs another replay, so there is no wait to report.
    if (delayMs > 0) task.recordPostponement(reason);
    await task.release({ type: "snooze", delayMs });
  }

  /** Ends a run whose batch handler has thrown, and keeps the task for a smaller batch. */
  async #split(task: ClaimedTask, attempt: Attempt<unknown>): Promise<void> {
    attempt.abort(fenced(`the task ${attempt.id}`));
    await attempt.flush();
    if (!task.delivery.held || (task.hasCompletions && (await this.completeIfCommitted(task)))) return;
    task.batchState = "split";
  }

  /** Resolves the task's completions. Returns true if the application's transaction has completed the task itself. */
  async completeIfCommitted(task: ClaimedTask, added?: Effects): Promise<boolean> {
    const completion = await task.completions.resolveAll();
    if (completion === null) return false;
    warnEffectsAfterCompletion(this.#parts.typeContext, added?.all, completion.effects);
    const { type, codec, store } = this.#parts.typeContext;
    const { attempt, value } = completion;
    const effects = new Effects();
    effects.restore(completion.effects);
    const options = { effects, hasResult: value !== "null" };
    try {
      await this.#complete(task, value, options, attempt);
    } catch (error) {
      // A call that is not awaited checks the keys only after the commit, and those of a legacy completion were never checked.
      const refused = isRefusal(error) ? await unstorable(store, effects.all) : [];
      if (refused.length === 0) throw error;
      effects.remove(refused);
      await this.#complete(task, value, options, attempt);
      const problem = `task ${JSON.stringify(type)}: the SQL of ${task.delivery.value.id} has committed, so it is done without an effect`;
      for (const each of refused)
        logOf(store.clock).warn(`${problem}; ${describeKey(store, each)}`, "QUORATE_EFFECT_REFUSED");
    }
    const result = await codec.inspect(valueOf(completion));
    this.#events.emit("completed", { type, id: task.delivery.value.id, attempt, result });
    return true;
  }

  /** Finishes a cancelled task, or releases it for a run of its cleanup steps. */
  async cancel(task: ClaimedTask, attempt?: Attempt<unknown>): Promise<void> {
    task.isCancelled = true;
    const { delivery } = task;
    const { clock } = this.#parts.typeContext.store;
    const steps = attempt?.steps;
    const group = memberOf(delivery.value.id)?.group;
    if (group !== undefined && attempt !== undefined && !task.isCleaningUp) {
      const work = [attempt.handling, ...(steps?.functions.running.values() ?? [])];
      await awaitCancelledMember(this.#parts.typeContext, group, work, delivery.signal);
    }
    if (!task.hasCleanups) return await this.finish(task, { state: "cancelled" });
    if (steps) {
      const running = Promise.all(steps.functions.running.values());
      await endsWithin(clock, running, { timeoutMs: ABORTED_WORK_MS, signal: delivery.signal });
      // The write of a result begins in the event-loop iteration in which its function has returned.
      await new Promise<void>((resolve) => clock.soon(resolve));
      await steps.parts.log.flush();
    }
    if (delivery.held) await task.handBack();
  }

  async #retryLater(task: ClaimedTask, error: unknown, isImmediate: boolean): Promise<void> {
    const { typeContext, retry, perKey, overrides, metrics } = this.#parts;
    task.journal.recordFailure(error);
    this.counts.retried += 1;
    metrics.outcomes.retried += 1;
    const { store, type } = typeContext;
    const { attempt } = task.delivery;
    const { id, key } = task.delivery.value;
    const reason = reasonOf(error);
    const delayMs = isImmediate ? 0 : handlerRetryDelayMs(retry, task.attemptsUsed, error, store);
    // Without a concurrency limit, nothing else would bound the retries that one key has in the queue.
    const needsAdmission = perKey.fair === true && overrides.limitsOf(key).concurrency === undefined;
    // A task that keeps its slot gets its next ticket at the end of a delay.
    const needsTicket = perKey.fair === true && key !== undefined && !needsAdmission && !isImmediate;
    const event = { type: "retry", delayMs: needsTicket ? Math.max(1, delayMs) : delayMs, needsAdmission } as const;
    await task.release(event, typeContext.codec.cipher.storeText(reason));
    this.#events.emit("failed", { type, id, attempt, reason, error, willRetry: true });
    await this.applyCancellation(id);
  }

  /** Cancels a task that this worker has just released, if the cancellation was requested while it held the task. */
  async applyCancellation(id: string): Promise<void> {
    const { typeContext } = this.#parts;
    const { store, keys } = typeContext;
    const { count } = await store.range(rangeRequest(keys.cancellation(id), { countOnly: true }));
    if (count === 0) return;
    using ctx = clusterContext(store);
    // The request is checked again, because the ID may belong to a new task by now.
    await completeCancellations(typeContext, [id], ctx);
  }

  #complete(
    task: ClaimedTask,
    result: ByteString,
    options: FinishOptions,
    attempt = task.delivery.attempt,
  ): Promise<void> {
    const { value } = task.delivery;
    if (result.length <= MAX_INLINE_BYTES && notStoredOf(result) === null) {
      const record = { state: "done", result: decodeValue(value.id, result), attempts: attempt } as const;
      return this.finish(task, record, options);
    }
    const record = { state: "done", result: null, attempts: attempt, apart: true } as const;
    return this.finish(task, record, { ...options, result });
  }

  async fail(task: ClaimedTask, reason: string, attempt: number, error: unknown): Promise<void> {
    const { type, codec } = this.#parts.typeContext;
    if (task.isCancelled) reason = task.describeFailedCleanup(reason);
    const record = { state: "failed", reason: codec.cipher.storeText(reason), attempts: attempt } as const;
    if (!(await task.finish(record))) return await this.cancel(task);
    this.#count(record);
    this.#events.emit("failed", { type, id: task.delivery.value.id, attempt, reason, error, willRetry: false });
  }

  /** See `OnUnreadable`. */
  async failUnreadable(delivery: Delivery<null>, problem: string): Promise<boolean> {
    const { typeContext, metrics } = this.#parts;
    const failed = await failUnreadable(typeContext, delivery, problem);
    if (failed === null) return false;
    const { id, reason, attempts: attempt } = failed;
    this.counts.failed += 1;
    metrics.outcomes.failed += 1;
    const error = taskFailed(id, reason);
    this.#events.emit("failed", { type: typeContext.type, id, attempt, reason, error, willRetry: false });
    return true;
  }

  finish(
    task: ClaimedTask,
    record: Exclude<FinishedRecord, { readonly state: "failed" }>,
    options?: FinishOptions,
  ): Promise<void> {
    return task.finish(record, options).then(() => this.#count(record));
  }

  #count({ state }: FinishedRecord): void {
    this.counts[state] += 1;
    this.#parts.metrics.outcomes[state] += 1;
  }

  /**
   * Handles an error outside the handler. The task is left to another attempt, unless the error would recur on every
   * attempt, in which case the task fails. Rethrows `CLOSED` and any error that is not a `QuorateError`, which stops
   * the worker.
   */
  async handleError(task: ClaimedTask, error: unknown, refusals = 0): Promise<void> {
    const { delivery } = task;
    if (!(error instanceof QuorateError) || hasCode(error, "CLOSED")) throw error;
    if (!delivery.held) return;
    if (!isRefusal(error) && !hasCode(error, "MALFORMED")) return await task.onStoreError(undefined, error);
    // A cancellation continues by itself once the worker has been given access.
    if (task.isCancelled && hasCode(error, "PERMISSION_DENIED")) return await this.#setAside(task, error);
    // Try to record the failure with its history. If the store rejects that, try without the history. If it rejects
    // that too, keep the task for later.
    if (refusals === 0) task.journal.recordFailure(error);
    else if (refusals === 1) task.journal.drop();
    else return await this.#setAside(task, error);
    const reason = `it could not be started or completed: ${error.message}`;
    try {
      // A failed task must keep its commits for `retry()`, because the database forgets them.
      if (refusals === 0 && task.hasCompletions) await task.completions.resolveAll();
      await this.fail(task, reason, delivery.attempt, error);
    } catch (nextError) {
      await this.handleError(task, nextError, refusals + 1);
    }
  }

  /** Delays a task that can neither finish nor fail. */
  async #setAside(task: ClaimedTask, error: QuorateError): Promise<void> {
    const { type, store } = this.#parts.typeContext;
    const { delivery } = task;
    const subject = `task ${JSON.stringify(type)}: the store refuses the outcome of the task ${JSON.stringify(delivery.value.id)}`;
    logOf(store.clock).warnOnce(
      `${subject}, which stays unfinished and is tried again until the cause is fixed: ${error.message}`,
      "QUORATE_OUTCOME_REFUSED",
      `${subject} ${error.code}`,
      { taskType: type, taskId: delivery.value.id },
    );
    try {
      await task.setAside(error, REFUSED_DELAY_MS);
    } catch (nextError) {
      if (!(nextError instanceof QuorateError) || hasCode(nextError, "CLOSED")) throw nextError;
      // The task cannot be delayed either, so only its claim keeps it from returning at once.
      using ctx = new OperationContext(store.clock, { signal: delivery.signal });
      await ctx.sleep(REFUSED_HOLD_MS).catch(() => undefined);
      if (delivery.held) await task.handBack(task.hasRun).catch(() => undefined);
    }
  }
}
