/** Commits the outcome of a claimed task: writes its final record in the transaction that deletes its message. */

import { hasCode, OperationContext } from "../../../../client/context/operation-context.ts";
import { comparison, isAbsent, putOp, rangeRequest } from "../../../../client/kv/requests.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import type { ByteString, Compare, LeaseId } from "../../../../shared/wire/kv.ts";
import type { Delivery } from "../../../queue/delivery/delivery.ts";
import { cancelChildrenIn } from "../../admin/changes/cancel.ts";
import type { Change, Finishing } from "../../format/events.ts";
import { delaySendersOp } from "../../format/steps/step-archive.ts";
import { pendingIn } from "../../format/steps/step-format.ts";
import { cancels, decodeRecord } from "../../format/task/format.ts";
import { memberOf } from "../../format/task/group-format.ts";
import type { FinishedRecord, History, Job } from "../../format/task/record.ts";
import { readSuccessor, type Successor } from "../../former-holders/read.ts";
import type { StepLog } from "../../run/log/step-log.ts";
import type { LeaseKind } from "../../store/result-leases.ts";
import { warnUnreceived } from "../../store/steps/unreceived.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { failDeliveries } from "./failed-deliveries.ts";

/** Additional writes that are committed with a task's final record. */
export interface FinishOptions extends Pick<Finishing, "effects" | "result"> {
  /** Whether the handler has returned a value. */
  readonly hasResult?: boolean;
}

interface FinishingTask {
  readonly typeContext: TaskTypeContext;
  readonly delivery: Delivery<Job>;
  readonly history: History;
  readonly failure: Finishing["failure"];
  /** Null if there is nothing to archive. */
  readonly log: StepLog | null;
  readonly hasNotices: boolean;
  readonly plan: (event: Finishing) => Change;
}

/** Returns false, and keeps the task, if a failure would discard a cancellation request that the worker has not seen. */
export async function finishTask(
  task: FinishingTask,
  record: FinishedRecord,
  options: FinishOptions,
): Promise<boolean> {
  const { typeContext, delivery, log } = task;
  const { keys, resultLeases } = typeContext;
  if (record.state === "cancelled" && log !== null) await cancelChildren(task, log);
  const mayHold = options.hasResult === true && memberOf(delivery.value.id) !== undefined && resultLeases.isDoneDefault;
  const kind = mayHold && (typeContext.state.hasGroupsMarker || (await readGroupsMarker(task))) ? "held" : record.state;
  if (kind === "held") task = { ...task, history: { ...task.history, isHeld: true } };
  const localRun = typeContext.state.completions.localRuns.beginFinish(delivery.value.id);
  let { parent } = delivery.value;
  let request =
    record.state === "failed" && task.history.isCancelled !== true ? keys.cancellation(delivery.value.id) : null;
  const mayBeReplaced = delivery.value.unique !== undefined && record.state !== "done" && request === null;
  let failedMessages: Set<number> | undefined;
  for (let hasLostLease = false; ;) {
    try {
      const lease = resultLeases.tryLease(kind) ?? (await grantLease(task, kind));
      const isFailed = record.state === "failed";
      const archiving = { isFailed, lease, mayHaveNotices: task.hasNotices, isDone: record.state === "done" };
      const archive = log === null ? null : await log.archive(archiving);
      const unreceived = archive?.unreceived?.filter(({ number }) => !failedMessages?.has(number)) ?? [];
      if (unreceived.length > 0) await failDeliveries(typeContext, delivery, unreceived);
      for (const { number } of unreceived) (failedMessages ??= new Set()).add(number);
      const { effects, result } = options;
      const successor = mayBeReplaced ? await successorOf(task) : undefined;
      let change = task.plan({
        type: "finish",
        record,
        history: successor === undefined ? task.history : { ...task.history, replacedBy: successor.replacedBy },
        lease,
        archive,
        parent,
        failure: task.failure,
        result,
        effects,
      });
      if (request !== null) change = { ...change, compare: [...change.compare, isAbsent(request)] };
      if (successor !== undefined) change = { ...change, compare: [...change.compare, successor.unchanged] };
      const hasChunks = (change.chunks?.length ?? 0) + (change.parentChunks?.length ?? 0) > 0;
      await delivery.settleWith(hasChunks ? await writeChunks(delivery, change) : change);
      if (localRun !== undefined) localRun.record = storedRecord(keys.record(delivery.value.id), change);
      break;
    } catch (error) {
      if (hasCode(error, "CONFLICT")) {
        const [found] = request === null ? [] : await delivery.claim.read(rangeRequest(request));
        if (cancels(found?.value, delivery.messageId)) return false;
        if (found !== undefined) request = null;
        // Either a mailbox or the task's successor has changed, or the claim is lost and this write throws.
        await delivery.write(log === null ? [] : [delaySendersOp(keys, delivery.value.id)]);
        task = { ...task, hasNotices: true };
      } else if (hasCode(error, "PERMISSION_DENIED") && parent !== undefined && record.state !== "done") {
        // Otherwise the task could never finish. A retry reports its next outcome.
        parent = undefined;
      } else if (hasCode(error, "LEASE_NOT_FOUND") && delivery.held && !hasLostLease) {
        hasLostLease = true;
        resultLeases.retire();
      } else {
        throw error;
      }
    }
  }
  if (log !== null && record.state !== "failed") warnUnreceived(typeContext, delivery.value.id, pendingIn(log.data));
  if (parent !== delivery.value.parent) warnAboutParent(typeContext, delivery.value);
  return true;
}

export function warnAboutParent({ type, store }: TaskTypeContext, { id, parent }: Pick<Job, "id" | "parent">): void {
  const subject = `task ${JSON.stringify(type)}: its worker may not report to parents of type ${JSON.stringify(parent?.type)}`;
  logOf(store.clock).warnOnce(
    `${subject}, so the task ${parent?.id} keeps waiting for its child ${id}; grant the worker read and write access to that type, then retry() the failed children`,
    "QUORATE_PARENT_NOT_NOTIFIED",
    subject,
  );
}

/** Writes what must precede a change. Returns the change with the conditions that follow from that. */
async function writeChunks(delivery: Delivery<Job>, change: Change): Promise<Change> {
  const { chunks = [], parentChunks = [] } = change;
  for (const chunk of chunks) await delivery.write([chunk]);
  const isResultKept: Compare[] = [];
  for (const [key, value] of parentChunks) {
    const { revision } = await delivery.claim.write({
      request: { compare: [], success: [putOp(key, value)], failure: [] },
    });
    if (isResultKept.length === 0) isResultKept.push(comparison(key, { modRevision: revision }));
  }
  return { ...change, compare: [...change.compare, ...isResultKept] };
}

/** Returns the final record as a reader decodes it, so that it shares no objects with the handler. */
function storedRecord(key: ByteString, { success }: Change): FinishedRecord | null {
  const put = success.filter((op) => op.type === "put").find(({ request }) => request.key === key);
  return put === undefined ? null : (decodeRecord(key, put.request.value) as FinishedRecord);
}

async function cancelChildren(task: FinishingTask, log: StepLog): Promise<void> {
  using ctx = contextOf(task);
  await cancelChildrenIn(task.typeContext, log.data, ctx);
}

async function successorOf(task: FinishingTask): Promise<Successor | undefined> {
  using ctx = contextOf(task);
  const { messageId, value } = task.delivery;
  return await readSuccessor(task.typeContext, { messageId, unique: value.unique }, ctx);
}

/** An application may reuse a member's ID in a type without groups, whose workers would never delete a held task. */
async function readGroupsMarker({ typeContext: { keys, state }, delivery }: FinishingTask): Promise<boolean> {
  if ((await delivery.claim.read(rangeRequest(keys.groupsMarker))).length > 0) state.hasGroupsMarker = true;
  return state.hasGroupsMarker;
}

async function grantLease(task: FinishingTask, kind: LeaseKind): Promise<LeaseId> {
  using ctx = contextOf(task);
  return await task.typeContext.resultLeases.lease(kind, ctx);
}

function contextOf({ typeContext, delivery }: FinishingTask): OperationContext {
  return new OperationContext(typeContext.store.clock, { signal: delivery.signal });
}
