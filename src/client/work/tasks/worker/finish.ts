/** Commits the outcome of a claimed task: writes its final record in the transaction that deletes its message. */
import { warnOnce } from "../../../../shared/arguments/warning.ts";
import type { ByteString, Compare, LeaseId } from "../../../../shared/wire/kv.ts";
import { hasCode, OperationContext } from "../../../context/operation-context.ts";
import { comparison, deleteOp, deletePrefixOp, putOp } from "../../../kv/requests.ts";
import type { Delivery } from "../../queue/delivery.ts";
import { cancelChildren } from "../changes/cancel.ts";
import { childOutcome, type Report, reportWrites } from "../state/child-outcome.ts";
import type { Effects } from "../state/effects.ts";
import { encodeLimitKey } from "../state/keys.ts";
import { generationOf, notStoredOf, splitValue } from "../state/large-value.ts";
import { type FinishedRecord, type History, type Job, MAX_VALUE_BYTES, type TaskReference } from "../state/record.ts";
import { type ChildOutcome, stepsIn, unfinishedChildren } from "../state/step-format.ts";
import type { StepLog } from "../steps/step-log.ts";
import { delaySendersOp } from "../store/archive.ts";
import { finishWrites } from "../store/history.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

/** Additional writes that are committed with a task's final record. */
export interface FinishOptions {
  readonly effects?: Pick<Effects, "operations" | "bytes">;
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
  readonly hasNotices: boolean;
  /** Whether a checkpoint may have left chunks. */
  readonly mayHaveChunks: boolean;
}

export async function finishTask(task: FinishingTask, record: FinishedRecord, options: FinishOptions): Promise<void> {
  const { typeContext, delivery, log } = task;
  const { store, keys, resultLeases } = typeContext;
  if (record.state === "cancelled" && log !== null) {
    using ctx = contextOf(task);
    await cancelChildren(typeContext, unfinishedChildren(stepsIn(log.data, { skipsDamaged: true }), log.data), ctx);
  }
  const finishedAt = store.clock.wallClock();
  let { parent } = delivery.value;
  for (let hasLostLease = false; ; ) {
    try {
      const lease = resultLeases.tryLease() ?? (await grantLease(task));
      await write(task, record, options, { finishedAt, lease, parent });
      break;
    } catch (error) {
      if (hasCode(error, "CONFLICT")) {
        // Either the task's or its parent's inbox has changed, or the claim is lost and this write throws.
        await delivery.write(record.state === "failed" ? [delaySendersOp(keys, delivery.value.id)] : []);
      } else if (hasCode(error, "PERMISSION_DENIED") && parent !== undefined && record.state !== "done") {
        // Otherwise the task could never finish, and would stop every worker. A retry reports its next outcome.
        parent = undefined;
      } else if (hasCode(error, "LEASE_NOT_FOUND") && delivery.held && !hasLostLease) {
        hasLostLease = true;
        resultLeases.retire();
      } else {
        throw error;
      }
    }
  }
  if (parent !== delivery.value.parent) warnAboutParent(typeContext, delivery.value);
}

function warnAboutParent({ type }: TaskTypeContext, { id, parent }: Job): void {
  const subject = `task ${JSON.stringify(type)}: its worker may not report to parents of type ${JSON.stringify(parent?.type)}`;
  warnOnce(
    `${subject}, so the task ${parent?.id} keeps waiting for its child ${id}; grant the worker read and write access to that type, then retry() the failed children`,
    "QUORATE_PARENT_NOT_NOTIFIED",
    subject,
  );
}

async function write(
  task: FinishingTask,
  record: FinishedRecord,
  { effects, isClean = false, result = null }: FinishOptions,
  {
    finishedAt,
    lease,
    parent,
  }: { readonly finishedAt: number; readonly lease: LeaseId; readonly parent: TaskReference | undefined },
): Promise<void> {
  const { typeContext, delivery, log, hasNotices } = task;
  const { keys } = typeContext;
  const { id } = delivery.value;
  const isFailed = record.state === "failed";
  const archive = log === null ? null : await log.archive({ isFailed, lease, mayHaveNotices: hasNotices });
  const history = { ...task.history, finishedAt, stepBytes: archive?.stepBytes };
  const writes = finishWrites(keys, { id, token: delivery.token }, record, history, lease);
  const [chunks, operations] = [[...writes.chunks], [...writes.commit]];
  if (result !== null) {
    const maxBytes = Math.max(
      MAX_VALUE_BYTES - (effects?.bytes ?? 0),
      notStoredOf(result) === null ? 0 : result.length,
    );
    const split = splitValue(keys.result(id), result, generationOf(delivery.fence), maxBytes);
    for (const [key, value] of split.chunks) chunks.push(putOp(key, value, lease));
    operations.push(putOp(keys.result(id), split.head, lease));
  }
  for (const key of obsoleteKeys(task, isClean)) operations.push(deleteOp(key));
  if (task.mayHaveChunks) operations.push(deletePrefixOp(keys.checkpointChunks(id)));
  operations.push(...(effects?.operations ?? []));
  if (archive === null && parent === undefined && chunks.length === 0) return await delivery.ackWith(operations);
  const outcome = (): ChildOutcome =>
    childOutcome(id, record, finishedAt, { result, cause: history.errors?.at(-1)?.error });
  const report = reportWrites(parent, id, outcome, delivery);
  for (const chunk of [...chunks, ...(archive?.chunks ?? [])]) await delivery.write([chunk]);
  const isResultKept = await putLargeResult(delivery, report.largeResult);
  operations.push(...report.commit, ...(archive?.commit ?? []));
  await delivery.ackWith(operations, [...(archive?.unchanged ?? []), ...isResultKept]);
}

/**
 * Returns a comparison that holds until the result is deleted, as it is if the parent fails and is retried. That deletes
 * all its keys at once, so the first stands for all.
 */
async function putLargeResult({ claim }: Delivery<Job>, puts: Report["largeResult"]): Promise<readonly Compare[]> {
  const compare: Compare[] = [];
  for (const [key, value] of puts) {
    const { revision } = await claim.write({ request: { compare: [], success: [putOp(key, value)], failure: [] } });
    if (compare.length === 0) compare.push(comparison(key, { modRevision: revision }));
  }
  return compare;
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
