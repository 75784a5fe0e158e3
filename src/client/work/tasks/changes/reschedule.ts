/** Changes when a task starts, or its priority, wherever its message waits (`location.ts`). */
import { checkOptions, invalidArgument, type Spec } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { delay, period } from "../../../../shared/arguments/times.ts";
import type { ByteString, KeyValue, RangeRequest, RequestOp } from "../../../../shared/wire/kv.ts";
import type { CallOptions } from "../../../connection/store.ts";
import { hasCode, type OperationContext } from "../../../context/operation-context.ts";
import { decodeJson } from "../../../kv/codec.ts";
import { deleteOp, putOp } from "../../../kv/requests.ts";
import { clusterContext } from "../../../session/cluster-context.ts";
import { readChunks } from "../../chunks.ts";
import { decodeStored, encodeStored } from "../../queue/envelope.ts";
import { SEND } from "../../queue/sender.ts";
import { taskUnknown } from "../state/errors.ts";
import { releaseTarget } from "../state/location.ts";
import { encodeOpen, type Job, type OpenRecord } from "../state/record.ts";
import { decodeBlocked, encodeBlocked } from "../store/dependencies.ts";
import { changeTasks, type StoredTask, type TaskChange } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { queueTimeoutsOf } from "./queue-timeouts.ts";

/** Options of `TaskHandle.reschedule`. Give `delayMs`, `priority` or both. */
export interface RescheduleOptions extends CallOptions {
  /** The new delay, in ms from now. It replaces a delay or retry backoff, and restarts `queueMs`. 0 means now. */
  readonly delayMs?: number;
  /** The new priority, 0 (highest) to 9. */
  readonly priority?: number;
}

const CALL = "task.reschedule";
const RESCHEDULE: Spec<RescheduleOptions> = { ...is.CALL, delayMs: delay, priority: SEND.priority };

export async function rescheduleTask(
  typeContext: TaskTypeContext,
  id: string,
  options: RescheduleOptions,
): Promise<boolean> {
  const { delayMs, priority, ...call } = checkOptions(CALL, options, RESCHEDULE);
  if (delayMs === undefined && priority === undefined) throw invalidArgument(`${CALL}: give delayMs, priority or both`);
  const { store } = typeContext;
  const timeouts = queueTimeoutsOf(typeContext);
  using ctx = clusterContext(store, call);
  const change: TaskChange = async (task) => {
    const { record, message } = task;
    if (record.state !== "open" || message === undefined) return null;
    if (task.state === "running" || task.cancellation !== undefined) return null;
    // The waits of a suspended task decide when it resumes.
    if (record.waits !== undefined && delayMs !== undefined) return null;
    const { dueMs: oldDueMs, ...rest } = record;
    const dueMs = delayMs === undefined ? oldDueMs : delayMs > 0 ? store.clock.wallClock() + delayMs : undefined;
    const next = { ...rest, priority: priority ?? record.priority, ...(dueMs === undefined ? {} : { dueMs }) };
    const ops = moveOps(typeContext, task, message, next);
    const queueMs = delayMs === undefined ? undefined : await readQueueMs(typeContext, message, record.token, ctx);
    if (delayMs === undefined || queueMs === undefined) return ops;
    return [...ops, await timeouts.startOp(id, period(delayMs + queueMs, CALL, "queueMs plus delayMs"), ctx)];
  };
  const changeOptions = { withValues: true, onLeaseLost: () => timeouts.retire() };
  const { changed, missing } = await changeTasks(typeContext, [id], change, ctx, changeOptions);
  if (missing > 0) throw taskUnknown(id);
  return changed > 0;
}

function moveOps(
  typeContext: TaskTypeContext,
  task: StoredTask,
  message: NonNullable<StoredTask["message"]>,
  next: OpenRecord,
): readonly RequestOp[] {
  const { recordKv, blocked, slot } = task;
  const { envelope, payload } = decodeStored(message.key, message.value);
  const value = encodeStored({ envelope: { ...envelope, p: next.priority }, payload });
  const putRecord = putOp(recordKv.key, encodeOpen(next, next.key));
  if (blocked !== undefined) {
    const { after, join } = decodeBlocked(blocked.key, blocked.value);
    return [putRecord, putOp(message.key, value), putOp(blocked.key, encodeBlocked({ ...next, after, join }))];
  }
  const inQueue = releaseTarget(typeContext, { ...next, key: undefined });
  if (message.waitsFor === "worker" && inQueue.key === message.key) return [putRecord];
  // A task that waits for a retry keeps its slot. One that was only admitted, which writes the slot together with the
  // message, gives it up and passes its key's limits again.
  const keepsSlot = slot !== undefined && slot.modRevision !== message.createRevision;
  const { key, wakeKeys } = keepsSlot ? inQueue : releaseTarget(typeContext, next);
  if (key === message.key && value === message.value) return [putRecord];
  // A promotion in flight compares only the create revision, and would restore the old priority. So the key must change.
  if (key === message.key && next.dueMs !== undefined && message.waitsFor === "delay") {
    return moveOps(typeContext, task, message, { ...next, dueMs: next.dueMs + 1 });
  }
  return [
    putRecord,
    putOp(key, value),
    ...(key === message.key ? [] : [deleteOp(message.key)]),
    ...(slot === undefined || keepsSlot ? [] : [deleteOp(slot.key)]),
    ...wakeKeys.map((wakeKey) => putOp(wakeKey, "")),
  ];
}

async function readQueueMs(
  { store, layout }: TaskTypeContext,
  message: KeyValue,
  messageId: ByteString,
  ctx: OperationContext,
): Promise<number | undefined> {
  const { envelope, payload } = decodeStored(message.key, message.value);
  const read = async (request: RangeRequest): Promise<readonly KeyValue[]> =>
    (await ctx.race(store.range(request, ctx.callOptions()))).kvs;
  try {
    const job = envelope.c === undefined ? payload : await readChunks(read, layout.chunks(messageId), envelope.c);
    return (decodeJson(message.key, job) as Job | null)?.queueMs;
  } catch (error) {
    // The chunks are gone if the task has finished meanwhile, in which case the write fails too.
    if (!hasCode(error, "MALFORMED")) throw error;
    return undefined;
  }
}
