/** Reports the outcomes of a worker's runs to its `Outage`, and gives back the tasks that it cannot run now. */
import { type Refusal, refusalIn, SINGLE_ENDPOINT } from "../../../client/context/unavailable.ts";
import { Outage, type Run } from "../../handlers/outages/outage.ts";
import type { Suspension } from "../format/task/record.ts";
import { RateRefunds } from "../limits/rate-refunds.ts";
import type { StartLimiter } from "../limits/start-limiter.ts";
import type { Attempt } from "./attempt/attempt.ts";
import type { ClaimedTask, Refused } from "./attempt/claimed-task.ts";
import { needsOtherCodec, refusalToRead } from "./attempt/decryption-check.ts";
import type { Settlement } from "./attempt/settlement.ts";
import { OutageReport } from "./outage-report.ts";
import type { TaskWorkerParts } from "./shared/worker-parts.ts";

export class UnavailableRuns {
  readonly outage: Outage;
  readonly #parts: TaskWorkerParts;
  readonly #starts: StartLimiter;
  readonly #typeRefunds: RateRefunds;
  readonly #hasSingleEndpoint: boolean;

  constructor(parts: TaskWorkerParts, starts: StartLimiter, handler: object) {
    const { store, type } = parts.typeContext;
    this.#parts = parts;
    this.#starts = starts;
    this.#typeRefunds = new RateRefunds(parts.typeContext);
    this.#hasSingleEndpoint = SINGLE_ENDPOINT in handler;
    this.outage = new Outage({
      clock: store.clock,
      random: store.random,
      source: `task ${JSON.stringify(type)}`,
      item: "task",
      fields: { taskType: type },
      claims: parts.consumer.claimControl(),
      report: new OutageReport(parts),
    });
  }

  refuse(task: ClaimedTask, run: Run, refusal: Refusal): Refused {
    const { id, key } = task.delivery.value;
    const judged = this.#maySearchPast(task, refusal) ? refusal : { ...refusal, affects: undefined };
    const verdict = this.outage.refuse(run, judged, id, this.#hasSlot(task) ? key : undefined);
    task.refused = { ...refusal, ...verdict };
    return task.refused;
  }

  /** Call it before the next handler starts. Afterwards, `task.refused` is set only if the task waits because of a refusal. */
  onRunEnded({ task, attempt, outcome, action }: Settlement, run: Run): void {
    const { abort } = attempt.runState;
    const reason = action === "postpone" ? abort?.reason : undefined;
    let refusal = action === "snooze" && outcome.type === "throw" ? refusalIn(outcome.thrown) : undefined;
    if (reason !== undefined && needsOtherCodec(reason))
      refusal = refusalToRead(this.#parts.typeContext, attempt.id, reason);
    if (refusal !== undefined) return void this.refuse(task, run, refusal);
    const waits = action === "suspend" && abort?.event === "suspend" ? abort.suspension.waits : [];
    if (!waits.some(({ kind }) => kind === "step")) task.refused = null;
    if (abort === null || action === "suspend") this.outage.succeed(run);
  }

  /** @param attempt null if the task was refused before its start */
  async giveBack(task: ClaimedTask, refused: Refused, attempt: Attempt<unknown> | null): Promise<void> {
    const { delivery } = task;
    const { delayMs } = refused;
    task.recordPostponement(refused);
    await this.refundToType(task, attempt);
    if (delayMs !== null) {
      // A batch handler that throws refuses all its tasks, which would keep returning together.
      if (task.batchState === "shared" && refused.scope !== "task") delivery.limitBatch(1);
      await (attempt === null ? this.#starts.cancelReservation(delivery, task.task) : this.#refund(attempt));
      await task.release({ type: "snooze", delayMs, keepsSlot: this.#keepsSlot(task, refused) });
    } else if (attempt !== null && this.#starts.hasCounted(delivery) && !this.#hasSlot(task)) {
      // At the front of its key's backlog, the task itself gets the refunded start.
      await task.release({ type: "defer", savesRecord: true });
      await this.#refund(attempt);
    } else {
      if (attempt !== null) await this.#refund(attempt);
      await task.returnToPlace();
    }
  }

  /** Suspends a task whose step was refused. */
  async suspend(task: ClaimedTask, refused: Refused, attempt: Attempt<unknown>, suspension: Suspension): Promise<void> {
    // Its waits decide when it resumes, even in a cleanup.
    task.recordPostponement(refused, false);
    await this.refundRates(task, attempt);
    await task.suspend(suspension, this.#keepsSlot(task, refused));
  }

  /** Gives the start of a run that has done no work back to the rates of its type and its key. */
  async refundRates(task: ClaimedTask, attempt: Attempt<unknown>): Promise<void> {
    await this.refundToType(task, attempt);
    await this.#refund(attempt);
  }

  async #refund({ delivery, steps }: Attempt<unknown>): Promise<void> {
    if (steps?.activity.hasWorked !== true) await this.#starts.refund(delivery);
  }

  /** The type's window has counted the claim in the same transaction. */
  async refundToType({ delivery }: ClaimedTask, attempt: Attempt<unknown> | null): Promise<void> {
    const [rate, windowKey] = [this.#parts.perType?.rate, this.#parts.typeContext.layout.limitWindow];
    if (rate === undefined || attempt?.steps?.activity.hasWorked === true) return;
    await this.#typeRefunds.refund({ windowKey, openedAt: delivery.claim.fence, rate });
  }

  /** A try ends a task's `queueMs` and begins its `deadlineMs`, so a backlog of such tasks is not tried at once. */
  #maySearchPast({ delivery }: ClaimedTask, { affects }: Refusal): boolean {
    if (affects === "endpoint" && this.#hasSingleEndpoint) return false;
    return delivery.value.queueMs === undefined && this.#parts.deadlineMs === Number.POSITIVE_INFINITY;
  }

  #hasSlot({ delivery }: ClaimedTask): boolean {
    return this.#parts.overrides.limitsOf(delivery.value.key).concurrency !== undefined;
  }

  #keepsSlot(task: ClaimedTask, { keepsSlot }: Refused): boolean {
    return task.keepsSlot || (keepsSlot && this.#hasSlot(task));
  }
}
