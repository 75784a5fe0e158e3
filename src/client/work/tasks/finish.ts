/** Commits the outcome of a claimed task: writes its final record in the transaction that deletes its message. */
import type { ByteString, LeaseId, RequestOp } from "../../../shared/wire/kv.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { deleteOp, putOp } from "../../kv/requests.ts";
import type { Delivery } from "../queue/delivery.ts";
import { cancelChildren } from "./cancel.ts";
import { finishWrites } from "./history.ts";
import { encodeLimitKey } from "./keys.ts";
import type { FinishedRecord, History, Job } from "./record.ts";
import { stepsIn, unfinishedChildren } from "./steps/format.ts";
import { childOutcome, reportWrites } from "./steps/outcomes.ts";
import type { StepLog } from "./steps/step-log.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** Additional writes that are committed with a task's final record. */
export interface FinishOptions {
  readonly effects?: readonly RequestOp[];
  /** True if the task has no checkpoint or progress to delete. */
  readonly isClean?: boolean;
  readonly result?: ByteString | null;
}

interface FinishingTask {
  readonly typeContext: TaskTypeContext;
  readonly delivery: Delivery<Job>;
  readonly history: History;
  /** Null if there is nothing to archive. */
  readonly log: StepLog | null;
}

export async function finishTask(task: FinishingTask, record: FinishedRecord, options: FinishOptions): Promise<void> {
  const { typeContext, delivery, log } = task;
  const { store, resultLeases } = typeContext;
  if (record.state === "cancelled" && log !== null) {
    using ctx = contextOf(task);
    await cancelChildren(typeContext, unfinishedChildren(stepsIn(log.data), log.data), ctx);
  }
  const finishedAt = store.clock.wallClock();
  for (let hasLostLease = false; ; ) {
    try {
      const lease = resultLeases.tryLease() ?? (await grantLease(task));
      return await write(task, record, options, { finishedAt, lease });
    } catch (error) {
      if (hasCode(error, "CONFLICT")) {
        // Either a message has arrived, or the claim is lost and this write throws.
        await delivery.write([]);
        continue;
      }
      if (!hasCode(error, "LEASE_NOT_FOUND") || !delivery.held || hasLostLease) throw error;
      hasLostLease = true;
      resultLeases.retire();
    }
  }
}

async function write(
  task: FinishingTask,
  record: FinishedRecord,
  { effects = [], isClean = false, result = null }: FinishOptions,
  { finishedAt, lease }: { readonly finishedAt: number; readonly lease: LeaseId },
): Promise<void> {
  const { typeContext, delivery, log } = task;
  const { keys } = typeContext;
  const { id, parent } = delivery.value;
  const archive = log === null ? null : await log.archive(record.state === "failed", lease);
  const history = { ...task.history, finishedAt, stepBytes: archive?.stepBytes };
  const { chunks, commit } = finishWrites(keys, { id, token: delivery.token }, record, history, lease);
  const report = reportWrites(parent, id, () =>
    childOutcome(id, record, finishedAt, { result, cause: history.errors?.at(-1)?.error }),
  );
  for (const chunk of [...chunks, ...report.chunks, ...(archive?.chunks ?? [])]) await delivery.write([chunk]);
  const operations = [
    ...commit,
    ...(result === null ? [] : [putOp(keys.result(id), result, lease)]),
    ...obsoleteKeys(task, isClean).map((key) => deleteOp(key)),
    ...effects,
    ...report.commit,
    ...(archive?.commit ?? []),
  ];
  await delivery.ackWith(operations, archive?.unchanged);
}

function obsoleteKeys({ typeContext: { keys }, delivery }: FinishingTask, isClean: boolean): readonly ByteString[] {
  const { id, key, queueMs, joins } = delivery.value;
  const obsolete = [keys.cancellation(id)];
  if (!isClean) obsolete.push(keys.checkpoint(id), keys.progress(id));
  if (key !== undefined) obsolete.push(keys.slot(encodeLimitKey(key), id));
  if (queueMs !== undefined) obsolete.push(keys.queueTimeout(id));
  if (joins === true) obsolete.push(keys.after(id));
  return obsolete;
}

async function grantLease(task: FinishingTask): Promise<LeaseId> {
  using ctx = contextOf(task);
  return await task.typeContext.resultLeases.lease(ctx);
}

function contextOf({ typeContext, delivery }: FinishingTask): OperationContext {
  return new OperationContext(typeContext.store.clock, { signal: delivery.signal });
}
