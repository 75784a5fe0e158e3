/** Retries a failed task. Each write compares the record, so only one of several concurrent callers succeeds. */

import { invalidArgument, type Spec } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { Backoff } from "../../../connection/backoff.ts";
import type { CallOptions } from "../../../connection/store.ts";
import type { OperationContext } from "../../../context/operation-context.ts";
import { readKeys } from "../../../kv/multi-read.ts";
import { clusterContext } from "../../../session/cluster-context.ts";
import type { Delivery } from "../../queue/delivery.ts";
import type { ExtraOps } from "../../queue/new-message.ts";
import { taskUnknown } from "../state/errors.ts";
import { decodeHistory } from "../state/format.ts";
import { encodeJson, type History, type Job, type TaskReference } from "../state/record.ts";
import { type StoredTask, storedTask } from "../state/stage.ts";
import { hasCalls } from "../state/step-archive.ts";
import type { StepData } from "../state/step-format.ts";
import { readInput } from "../store/history.ts";
import { readLateOutcomes } from "../store/late-outcomes.ts";
import { readArchive } from "../store/read-steps.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { cancelChildren } from "./cancel.ts";
import { checkParent } from "./parent-check.ts";
import { restoreSteps } from "./restore.ts";
import { requireChildren } from "./retried-children.ts";
import { prepareRetry, type StepSelector, stepSelector } from "./retry-plan.ts";

export interface FailedTask {
  readonly id: string;
  readonly history: History;
  readonly stored: StoredTask;
}

/** Options of `TaskHandle.retry`. */
export interface TaskRetryOptions extends CallOptions {
  /**
   * Repeats this step and those that started after it had finished; default: only the step that failed. If the step is
   * a `receive`, it waits for a new message; later ones get their messages again.
   */
  readonly from?: StepSelector;
}

export const RETRY: Spec<TaskRetryOptions> = { ...is.CALL, from: stepSelector };

/** Other unknown options only warn, but ignoring this one would repeat steps for real. */
export function refuseDryRun(options: TaskRetryOptions | undefined): void {
  if (Reflect.get(Object(options), "dryRun") !== true) return;
  throw invalidArgument(
    "task.retry: dryRun is true, but only rewind() has a dry run: read the steps with status({ details: true })",
  );
}

/** The claim of a parent that retries its child. A former holder must not revive the child of a cancelled task. */
type ParentClaim = Pick<Delivery, "condition" | "write">;

export async function retryTask(
  typeContext: TaskTypeContext,
  id: string,
  { from, ...call }: TaskRetryOptions,
  parentClaim?: ParentClaim,
): Promise<boolean> {
  using ctx = clusterContext(typeContext.store, call);
  const task = await readFailed(typeContext, id, ctx);
  if (task === "absent") throw taskUnknown(id);
  if (task === "not failed") return false;
  requireInput(task);
  return await resubmit(typeContext, task, call, ctx, from, parentClaim);
}

export function requireInput({ id, history }: FailedTask): void {
  if (history.input !== undefined || history.chunks !== undefined) return;
  throw invalidArgument(`the input of task ${id} was not retained: remove() the task and submit it again`);
}

export async function readFailed(
  typeContext: TaskTypeContext,
  id: string,
  ctx: OperationContext,
): Promise<FailedTask | "absent" | "not failed"> {
  const { store, keys } = typeContext;
  const found = await readKeys(store, [keys.record(id), keys.history("failed", id)], ctx);
  const kv = found.get(keys.record(id));
  if (kv === undefined) return "absent";
  const stored = storedTask(typeContext, id, kv, found, store.clock.wallClock());
  return stored.state === "failed" ? { id, history: decodeHistory(stored.history), stored } : "not failed";
}

/** Returns null if the archive was deleted meanwhile. */
export async function readFailedSteps(
  typeContext: TaskTypeContext,
  { id, history }: FailedTask,
  ctx: OperationContext,
): Promise<{ readonly data: StepData; readonly late: StepData } | null> {
  const data = await readArchive(typeContext, id, history, ctx);
  return data && { data, late: hasCalls(data) ? await readLateOutcomes(typeContext, id, ctx) : new Map() };
}

/** @throws QuorateError `FAILED_PRECONDITION` if the retry could repeat the finished work of a child */
export async function resubmit(
  typeContext: TaskTypeContext,
  task: FailedTask,
  call: CallOptions,
  ctx: OperationContext,
  from?: StepSelector,
  parentClaim?: ParentClaim,
): Promise<boolean> {
  const steps = await readFailedSteps(typeContext, task, ctx);
  if (steps === null) return false;
  const { data, late } = steps;
  const { orphans, required } = prepareRetry(task.id, data, from, { late });
  if (from === undefined) await requireChildren(typeContext, task.id, required, ctx);
  return await reopen(typeContext, task, { data, orphans, name: from }, call, ctx, parentClaim);
}

interface Reopening {
  readonly data: StepData;
  readonly orphans: readonly TaskReference[];
  /** Concurrent calls with an equal name share their writes. */
  readonly name: unknown;
}

/** Queues a failed task with these steps. Returns false if it has changed. */
export async function reopen(
  typeContext: TaskTypeContext,
  { id, history, stored }: FailedTask,
  { data, orphans, name }: Reopening,
  call: CallOptions,
  ctx: OperationContext,
  parentClaim?: ParentClaim,
): Promise<boolean> {
  const { modRevision } = stored.recordKv;
  const retained = await readInput(typeContext, history, ctx);
  if (retained === null) return false;
  const { priority, key, attempts, trace, parent, run, after = [], blocked = false } = history;
  const [joins, hasSteps] = [after.length > 0 || undefined, data.size > 0 || undefined];
  const job: Job = { id, input: retained.input, key, attempts, trace, joins, parent, run, hasSteps };
  // Require the dependencies to succeed only if one of them caused this task's failure. Otherwise they were already
  // satisfied, and they may have expired or been retried since.
  const join = blocked ? "all" : "settled";
  const warn =
    parent === undefined || parentClaim !== undefined ? null : await checkParent(typeContext, id, parent, ctx);
  const enqueue = async ({ compare, success }: Required<Pick<ExtraOps, "compare" | "success">>): Promise<boolean> => {
    // If the caller gave no timeout, pass its options unchanged. `ctx.callOptions()` would add a signal, which makes the
    // sender wait on a full queue instead of failing with `QUEUE_FULL`.
    const limits = call.timeoutMs === undefined ? call : ctx.callOptions();
    const options = { ...limits, ...(priority === undefined ? {} : { priority }), after, join } as const;
    const fence = parentClaim === undefined ? [] : [parentClaim.condition];
    const isRetried = await typeContext.enqueue(job, options, {
      task: stored,
      extraOps: { compare: [...compare, ...fence], success },
    });
    if (isRetried) warn?.();
    return isRetried;
  };
  if (data.size === 0) return await enqueue({ compare: [], success: [] });
  const plan = encodeJson([modRevision, name]);
  for (const backoff = new Backoff(typeContext.store.random, 10, 2_000); ; await ctx.sleep(backoff.next())) {
    const restored = await restoreSteps(typeContext, { id, unchanged: stored.unchanged, plan }, data, ctx);
    if (restored !== null) {
      await cancelChildren(typeContext, orphans, ctx);
      if (await enqueue(restored)) return true;
    }
    // Throws if the claim is lost.
    await parentClaim?.write([]);
    // The retry that has interfered may never finish.
    const current = await readFailed(typeContext, id, ctx);
    if (typeof current === "string" || current.stored.recordKv.modRevision !== modRevision) return false;
  }
}
