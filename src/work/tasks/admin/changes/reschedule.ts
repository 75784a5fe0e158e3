/** Changes when a task or its retried steps start, or its priority, wherever its message waits. */

import type { CallOptions } from "../../../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { decodeJson } from "../../../../client/kv/codec.ts";
import { rangeRequest } from "../../../../client/kv/requests.ts";
import { clusterContext } from "../../../../client/session/cluster-context.ts";
import { checkOptions, invalidArgument, type Spec } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { period } from "../../../../shared/arguments/times.ts";
import type { ByteString, KeyValue, RangeRequest } from "../../../../shared/wire/kv.ts";
import { decodeStored } from "../../../queue/store/envelope.ts";
import { SEND } from "../../../queue/store/send-options.ts";
import { commitAll } from "../../../storage/bulk.ts";
import { readChunks } from "../../../storage/chunks.ts";
import { taskUnknown } from "../../format/errors.ts";
import type { Change, MovedBackoffs, Rescheduling } from "../../format/events.ts";
import type { StoredTask } from "../../format/stage.ts";
import { type BackoffPage, backoffPages } from "../../format/step-backoffs.ts";
import { PATHS } from "../../format/steps/step-format.ts";
import type { Job } from "../../format/task/record.ts";
import { SUBMIT, withDelay } from "../../store/options/options.ts";
import { readerFor, readSteps } from "../../store/steps/read-steps.ts";
import { changeOf, changeTasks, type TaskChange } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** Options of `TaskHandle.reschedule`. Give a time (`delayMs` or `runAt`), `priority` or both. */
export interface RescheduleOptions extends CallOptions {
  /** The new delay, in ms from now. It replaces a delay or retry backoff, and restarts `queueMs`. 0 means now. */
  readonly delayMs?: number;
  /** Like `delayMs`, for a point in time. A date in the past means now. */
  readonly runAt?: Date;
  /** The new priority, 0 (highest) to 9. */
  readonly priority?: number;
  /**
   * Applies the time also to the steps that wait for their next attempt. They keep their idempotency keys and attempt
   * counts. Sleeps and timeouts do not change. Default false.
   *
   * With more than 64 such steps, a call that fails or returns false may have moved some, and can be repeated.
   */
  readonly steps?: boolean;
}

const CALL = "task.reschedule";
const RESCHEDULE: Spec<RescheduleOptions> = {
  ...is.CALL,
  delayMs: SUBMIT.delayMs,
  runAt: SUBMIT.runAt,
  priority: SEND.priority,
  steps: is.boolean,
};

export async function rescheduleTask(
  typeContext: TaskTypeContext,
  id: string,
  options: RescheduleOptions,
): Promise<boolean> {
  const { store } = typeContext;
  const checked = withDelay(CALL, checkOptions(CALL, options, RESCHEDULE), store.clock.wallClock());
  const { delayMs, runAt, priority, steps = false, ...call } = checked;
  if (delayMs === undefined && priority === undefined)
    throw invalidArgument(`${CALL}: give delayMs, priority or both, or runAt in place of delayMs`);
  if (steps && delayMs === undefined)
    throw invalidArgument(`${CALL}: steps needs delayMs or runAt: give delayMs: 0 to end their backoffs`);
  // The reads before the write must not postpone a date.
  const delayAt = (now: number): number => (runAt === undefined ? (delayMs ?? 0) : Math.max(0, runAt.getTime() - now));
  const current = (event: Rescheduling): Rescheduling =>
    event.delayMs === undefined ? event : { ...event, delayMs: delayAt(store.clock.wallClock()) };
  const { deadlines } = typeContext.state;
  using ctx = clusterContext(store, call);
  const moveTask = async (task: StoredTask, event: Rescheduling): Promise<Change | null> => {
    const { record, message } = task;
    if (record.state !== "open" || message === undefined) return null;
    const change = changeOf(typeContext, task, current(event));
    if (change === null || event.delayMs === undefined) return change;
    const queueMs = await readQueueMs(typeContext, message, record.messageId, ctx);
    if (queueMs === undefined) return change;
    const deadline = await deadlines.deadline(period(event.delayMs + queueMs, CALL, "queueMs plus delayMs"), ctx);
    return changeOf(typeContext, task, { ...current(event), deadline });
  };
  let isOutdated = false;
  const reschedule: TaskChange = async (task) => {
    isOutdated = false;
    const event = { type: "reschedule", delayMs, priority } as const;
    const plan = steps && delayMs !== undefined ? await planBackoffs(typeContext, task, delayAt, ctx) : null;
    if (plan === null) return await moveTask(task, event);
    const { earlier, last, backoffs, hasOwnDelay } = plan;
    const change = await moveTask(task, { ...event, backoffs, delayMs: hasOwnDelay ? delayMs : undefined });
    if (change === null) return null;
    // The task moves last, so that no worker takes it between the pages.
    const writes = earlier.map(({ compare, success }) => ({
      request: { compare: [...task.unchanged, ...compare], success, failure: [] },
    }));
    isOutdated = (await commitAll(store, writes, ctx)) < writes.length;
    if (isOutdated) return null;
    return { ...change, compare: [...change.compare, ...last.compare], success: [...change.success, ...last.success] };
  };
  const changeOptions = { withValues: true, onLeaseLost: () => deadlines.retire() };
  for (;;) {
    const { changed, missing } = await changeTasks(typeContext, [id], reschedule, ctx, changeOptions);
    if (missing > 0) throw taskUnknown(id);
    if (!isOutdated) return changed > 0;
  }
}

interface BackoffPlan {
  readonly earlier: readonly BackoffPage[];
  readonly last: BackoffPage;
  readonly backoffs: MovedBackoffs;
  /** Whether the task itself is delayed too. Delaying any other task would also hold up its sleeps and messages. */
  readonly hasOwnDelay: boolean;
}

/** Returns null unless the task has steps whose backoffs can move. */
async function planBackoffs(
  typeContext: TaskTypeContext,
  { id, record, position, stage }: StoredTask,
  delayAt: (now: number) => number,
  ctx: OperationContext,
): Promise<BackoffPlan | null> {
  if (record.state !== "open" || position === "claimed") return null;
  const [read, root] = [readerFor(typeContext, ctx), typeContext.keys.steps(id)];
  const [{ data }, firstStart] = await Promise.all([
    readSteps(read, root, PATHS.steps),
    read(rangeRequest(root + PATHS.firstStart)),
  ]);
  const now = typeContext.store.clock.wallClock();
  const delayMs = delayAt(now);
  const earlier = backoffPages(root, record, data, { delayMs, now });
  const last = earlier.pop();
  if (last === undefined) return null;
  const hasOwnDelay = record.waits === undefined && (delayMs === 0 || (position === "delay" && stage !== "ready"));
  return { earlier, last, backoffs: { dueAt: now + delayMs, hasDeadline: firstStart.length > 0 }, hasOwnDelay };
}

async function readQueueMs(
  { store, layout }: TaskTypeContext,
  message: Pick<KeyValue, "key" | "value">,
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
