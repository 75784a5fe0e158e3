/** Workload operations that submit, await, reschedule, cancel and execute tasks. */

import { allFinished } from "../../../client/context/all-finished.ts";
import { hasCode } from "../../../client/context/operation-context.ts";
import { snooze } from "../../../client/context/snooze.ts";
import type { TaskHandle } from "../../../work/tasks/handle.ts";
import type { SubmitOptions, TaskOptions } from "../../../work/tasks/store/options/options.ts";
import type { TaskContext } from "../../../work/tasks/store/task-context.ts";
import type { TaskType } from "../../../work/tasks/task-type.ts";
import type { TaskDefinition } from "../../../work/tasks/tasks.ts";
import type { TaskWorker } from "../../../work/tasks/worker/task-worker.ts";
import type { BackgroundJob, ClientContext, Operation } from "../recipes/client-context.ts";
import { outcomeOfError } from "../recipes/write-outcome.ts";
import { POISON_PREFIX, startBatchWorker, usesBatches } from "./batch-operations.ts";
import { useFeature } from "./feature-operations.ts";
import {
  type Cancellation,
  EFFECT_PREFIX,
  GUARDED_PREFIX,
  KEY_CONCURRENCY,
  type Submission,
  type TaskRun,
} from "./history.ts";
import { workPlanOf } from "./queue-operations.ts";
import type { TaskState } from "./recorder.ts";

/** The name of the task type. */
const JOB = "job";
const PER_KEY = { concurrency: KEY_CONCURRENCY, rate: { limit: 8, windowMs: 1_000 } };
const MAX_STEPS = 4;
const MAX_BACKLOG = 6;
const RETRY_DELAY_MS = 60;
const MAX_DELAY_MS = 300;
/** The longest time that a worker runs before it starts to drain. It is replaced afterwards. */
const MAX_WORKER_LIFETIME_MS = 4_000;
const MAX_DRAIN_TIMEOUT_MS = 1_000;

/** The index of a debounced submission, or null. */
type Input = number | null;

/** The result of a task: the index of the run that produced it. */
export interface Result {
  readonly run: number;
}

/** Returns the options for all task types. Retry delays are short, so that a run covers many attempts. */
export function taskOptions(ctx: ClientContext): TaskOptions {
  const { retryMs } = workPlanOf(ctx);
  return { attempts: 6, retry: { baseMs: Math.max(5, retryMs), maxMs: 2_000 }, perKey: PER_KEY };
}

function typeOf(ctx: ClientContext): TaskType<Input, Result> {
  return ctx.cached("task type", () => ctx.quorate.tasks.type<Input, Result>(JOB, taskOptions(ctx)));
}

export const useTasks: Operation = async (ctx) => {
  const { random, shared } = ctx;
  const { sharedIds, featureShare, batches, burst } = workPlanOf(ctx);
  while (estimateBacklog(ctx) > MAX_BACKLOG && !shared.faultsEnded) await ctx.sleep(RETRY_DELAY_MS);
  if (!shared.faultsEnded && random.bernoulli(featureShare)) {
    return await useFeature(ctx, { type: typeOf(ctx), earlier: lastSubmitted(ctx), input: (debounced) => debounced });
  }
  if (batches && !shared.faultsEnded && random.bernoulli(0.25)) return await submitWithPoison(ctx);
  if (burst !== undefined && !shared.faultsEnded && random.bernoulli(0.5)) return await submitBurst(ctx, burst);
  const isShared = random.bernoulli(sharedIds);
  const id = isShared ? `s${Math.floor(shared.nextNumber("shared task") / 2)}` : `t${shared.nextNumber("task")}`;
  const handle = await submit(ctx, id);
  if (random.bernoulli(0.15)) {
    await handle.reschedule({ delayMs: random.below(MAX_DELAY_MS), priority: random.below(10), ...ctx.callOptions() });
  }
  if (random.bernoulli(0.2)) await cancel(ctx, JOB, handle);
  if (random.bernoulli(0.2)) await handle.status(ctx.callOptions());
  if (random.bernoulli(0.6)) await awaitResult(ctx, handle);
};

/** Submits a poison task with others of the limited key. The liveness check requires that all of them end. */
async function submitWithPoison(ctx: ClientContext): Promise<void> {
  const ids = [POISON_PREFIX, "t", "t"].map((prefix) => `${prefix}${ctx.shared.nextNumber("task")}`);
  for (const handle of await Promise.all(ids.map((id) => submit(ctx, id, true)))) await awaitResult(ctx, handle);
}

/** Submits tasks of any priority at once, each of which could start eagerly. */
async function submitBurst(ctx: ClientContext, most: number): Promise<void> {
  const { random, shared } = ctx;
  const submitOne = (): Promise<TaskHandle<Result>> =>
    submitWith(ctx, `t${shared.nextNumber("task")}`, { priority: random.below(10) });
  const handles = await allFinished(Array.from({ length: 2 + random.below(most - 1) }, submitOne));
  for (const handle of handles) await awaitResult(ctx, handle);
}

function submit(ctx: ClientContext, id: string, isLimited = false): Promise<TaskHandle<Result>> {
  const { random } = ctx;
  const delayMs = random.bernoulli(0.2) ? random.between(1, MAX_DELAY_MS) : 0;
  const earlier = lastSubmitted(ctx);
  const scheduling = {
    ...(isLimited || random.bernoulli(0.3) ? { key: "k" } : {}),
    ...(random.bernoulli(0.3) ? { priority: random.below(10) } : {}),
    ...(earlier !== undefined && random.bernoulli(0.15) ? ({ after: [earlier], join: "settled" } as const) : {}),
  };
  return submitWith(ctx, id, { delayMs, ...scheduling });
}

/** Submits a task, and retries while the outcome is unknown, until the workload stops. */
async function submitWith(ctx: ClientContext, id: string, options: SubmitOptions): Promise<TaskHandle<Result>> {
  const { shared, incarnation } = ctx;
  for (;;) {
    const submission = shared.work.submit(incarnation, JOB, id);
    try {
      const handle = await typeOf(ctx).submit(null, { id, ...options, ...ctx.callOptions() });
      submission.isDuplicate = handle.duplicate;
      shared.work.finished(submission, "acknowledged");
      return handle;
    } catch (error) {
      const outcome = outcomeOfError(error);
      shared.work.finished(submission, outcome);
      if (outcome !== "unknown" || ctx.stopping.aborted) throw error;
      await ctx.sleep(RETRY_DELAY_MS);
    }
  }
}

function lastSubmitted({ shared }: ClientContext): Submission | undefined {
  return shared.work.submissions.findLast(({ outcome }) => outcome === "acknowledged");
}

export async function cancel(ctx: ClientContext, type: string, handle: TaskHandle<Result>): Promise<void> {
  const { work } = ctx.shared;
  const call: Cancellation = {
    type,
    id: handle.id,
    program: ctx.incarnation.name,
    invoked: work.timestamp(),
    response: null,
  };
  work.cancellations.push(call);
  const isAccepted = await handle.cancel(ctx.callOptionsWithTimeout());
  call.response = { isAccepted, at: work.timestamp() };
}

async function awaitResult(ctx: ClientContext, handle: TaskHandle<Result>): Promise<void> {
  const { shared, incarnation } = ctx;
  const recordOutcome = (state: "done" | "failed" | "cancelled", run: number | null): void => {
    shared.work.ends.push({
      type: JOB,
      id: handle.id,
      program: incarnation.name,
      state,
      run,
      at: shared.work.timestamp(),
    });
  };
  try {
    const { run } = await handle.result(shared.faultsEnded ? ctx.callOptions() : ctx.callOptionsWithTimeout());
    recordOutcome("done", run);
  } catch (error) {
    if (hasCode(error, "TASK_FAILED")) recordOutcome("failed", null);
    else if (hasCode(error, "TASK_CANCELLED")) recordOutcome("cancelled", null);
    else throw error;
  }
}

/** Estimates the number of tasks that were submitted but have not started. */
function estimateBacklog({ shared }: ClientContext): number {
  const { submissions, runs } = shared.work;
  const started = new Set(runs.map(({ id }) => id));
  return new Set(submissions.map(({ id }) => id).filter((id) => !started.has(id) && !id.startsWith(POISON_PREFIX)))
    .size;
}

/** Executes tasks forever, periodically draining and replacing the worker. */
export const workOnTasks: BackgroundJob = async (ctx) => {
  const { random, quorate } = ctx;
  const definition: TaskDefinition<Input, Result, TaskState> = quorate.tasks.define<Input, Result, TaskState>(
    JOB,
    (input, context) => attempt(ctx, input, context),
    taskOptions(ctx),
  );
  for (;;) {
    const worker = usesBatches(ctx)
      ? startBatchWorker<Input, Result, TaskState>(ctx, definition, (task) => attempt(ctx, task.input, task))
      : startWorker(ctx, definition);
    await ctx.sleep(MAX_WORKER_LIFETIME_MS);
    const limit = random.bernoulli(0.5) ? { timeoutMs: random.between(1, MAX_DRAIN_TIMEOUT_MS) } : {};
    await worker.drain(limit).catch((error: unknown) => {
      if (!hasCode(error, "TIMEOUT")) throw error;
    });
  }
};

/** Starts a worker. The simulation fails if the worker ends with an error. */
export function startWorker<In, Out, State>(
  ctx: ClientContext,
  definition: TaskDefinition<In, Out, State>,
): TaskWorker {
  const { capacity, eagerStart } = workPlanOf(ctx);
  const worker = definition.start({ concurrency: capacity, eagerStart });
  // Tasks fail on purpose here, and the checkers read their records. The listener keeps them out of the output.
  worker.on("failed", () => undefined);
  worker.ended.catch((error: unknown) =>
    ctx.shared.reportUnexpected(ctx.incarnation, `${definition.name} at work`, error),
  );
  return worker;
}

/**
 * Runs one attempt at a task. Resumes from the last checkpoint and saves a new one after each step. Some attempts start
 * the next step without waiting for the checkpoint to be stored.
 */
async function attempt(ctx: ClientContext, input: Input, context: TaskContext<TaskState>): Promise<Result> {
  const { shared, incarnation, random } = ctx;
  const run = shared.work.began(incarnation, JOB, context, input);
  const steps = 1 + random.below(MAX_STEPS);
  const waits = random.bernoulli(0.6);
  let allSaved: Promise<unknown> = Promise.resolve();
  for (let step = run.from + 1; step <= run.from + steps; step++) {
    await ctx.sleep(shared.plan.holdMs);
    const saving = saveCheckpoint(ctx, context, run, step);
    allSaved = Promise.all([allSaved, saving]);
    allSaved.catch(() => undefined);
    if (waits) await saving;
    if (random.bernoulli(0.2)) await context.progress(step);
    if (random.bernoulli(0.2)) await context.guard.put(`${GUARDED_PREFIX}${JOB}/${run.id}`, `${run.index}`);
    if (!shared.faultsEnded && random.bernoulli(workPlanOf(ctx).failing)) {
      // Half of the failures are snoozes. The choice draws no random number, so that a seed keeps its faults.
      if (run.index % 2 === 1) snooze(workPlanOf(ctx).retryMs);
      throw new Error("injected failure");
    }
  }
  await allSaved;
  context.effect(`${EFFECT_PREFIX}${JOB}/${run.id}`, `${run.index}`);
  return { run: run.index };
}

async function saveCheckpoint(
  ctx: ClientContext,
  context: TaskContext<TaskState>,
  run: TaskRun,
  step: number,
): Promise<void> {
  const { work } = ctx.shared;
  const checkpoint = work.checkpoint(run, step);
  try {
    await context.checkpoint({ step, run: run.index });
    work.finished(checkpoint, "acknowledged");
  } catch (error) {
    work.finished(checkpoint, outcomeOfError(error));
    throw error;
  }
}
