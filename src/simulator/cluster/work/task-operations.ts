/** Programs that submit tasks, wait for them or cancel them, and programs that work on them. */
import { hasCode } from "../../../client/context/operation-context.ts";
import type { TaskContext } from "../../../client/work/tasks/attempt.ts";
import type { TaskHandle } from "../../../client/work/tasks/handle.ts";
import type { TaskWorker } from "../../../client/work/tasks/task-worker.ts";
import type { TaskDefinition, TaskOptions, TaskType } from "../../../client/work/tasks/tasks.ts";
import type { BackgroundJob, ClientContext, Operation } from "../recipes/client-context.ts";
import { outcomeOfError } from "../recipes/write-outcome.ts";
import { EFFECT_PREFIX, GUARDED_PREFIX, type TaskRun } from "./history.ts";
import { workPlanOf } from "./queue-operations.ts";
import type { TaskState } from "./recorder.ts";

/** The type of tasks. */
const JOB = "job";
const MAX_STEPS = 4;
const MAX_BACKLOG = 6;
const RETRY_DELAY_MS = 60;
const MAX_DELAY_MS = 300;
/** A worker is drained, and another started, after up to so long. */
const MAX_WORKER_LIFETIME_MS = 4_000;
const MAX_DRAIN_TIMEOUT_MS = 1_000;

/** What a task is told, and what comes of it: the attempt whose result it is. */
export interface Result {
  readonly run: number;
}

/** Of all types: short pauses, so that much happens in a run. */
export function taskOptions(ctx: ClientContext): TaskOptions {
  const { retryMs } = workPlanOf(ctx);
  return { attempts: 6, retry: { baseMs: Math.max(5, retryMs), maxMs: 2_000 } };
}

function typeOf(ctx: ClientContext): TaskType<null, Result> {
  return ctx.cached("task type", () => ctx.quorate.tasks.type<null, Result>(JOB, taskOptions(ctx)));
}

export const useTasks: Operation = async (ctx) => {
  const { random, shared } = ctx;
  const { sharedIds } = workPlanOf(ctx);
  while (estimateBacklog(ctx) > MAX_BACKLOG && !shared.faultsEnded) await ctx.sleep(RETRY_DELAY_MS);
  const isShared = random.chance(sharedIds);
  const id = isShared ? `s${Math.floor(shared.nextNumber("shared task") / 2)}` : `t${shared.nextNumber("task")}`;
  const handle = await submit(ctx, id);
  if (random.chance(0.2)) await cancel(ctx, handle);
  if (random.chance(0.2)) await handle.status(ctx.callOptions());
  if (random.chance(0.6)) await awaitResult(ctx, handle);
};

/** Until it is known that it was. */
async function submit(ctx: ClientContext, id: string): Promise<TaskHandle<Result>> {
  const { random, shared, incarnation } = ctx;
  const delayMs = random.chance(0.2) ? random.between(1, MAX_DELAY_MS) : 0;
  for (;;) {
    const submission = shared.work.submit(incarnation, JOB, id);
    try {
      const handle = await typeOf(ctx).submit(null, { id, delayMs, ...ctx.callOptions() });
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

async function cancel(ctx: ClientContext, handle: TaskHandle<Result>): Promise<void> {
  const { shared, incarnation } = ctx;
  const invoked = shared.work.moment();
  const wasOpen = await handle.cancel(ctx.callOptionsWithTimeout());
  const returned = shared.work.moment();
  shared.work.cancellations.push({ type: JOB, id: handle.id, program: incarnation.name, wasOpen, invoked, returned });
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
      at: shared.work.moment(),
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

/** Tasks that may be open, about. */
function estimateBacklog({ shared }: ClientContext): number {
  const { submissions, runs } = shared.work;
  const started = runs.filter(({ type }) => type === JOB);
  return new Set(submissions.map(({ id }) => id)).size - new Set(started.map(({ id }) => id)).size;
}

/** Works all its life, with one worker after the other. */
export const workOnTasks: BackgroundJob = async (ctx) => {
  const { random, quorate } = ctx;
  const definition: TaskDefinition<null, Result, TaskState> = quorate.tasks.define<null, Result, TaskState>(
    JOB,
    (_, context) => attempt(ctx, context),
    taskOptions(ctx),
  );
  for (;;) {
    const worker = startWorker(ctx, definition);
    await ctx.sleep(MAX_WORKER_LIFETIME_MS);
    const limit = random.chance(0.5) ? { timeoutMs: random.between(1, MAX_DRAIN_TIMEOUT_MS) } : {};
    await worker.drain(limit).catch((error: unknown) => {
      if (!hasCode(error, "TIMEOUT")) throw error;
    });
  }
};

/** A worker that must not end before it is told to. */
export function startWorker<Out, State>(ctx: ClientContext, definition: TaskDefinition<null, Out, State>): TaskWorker {
  const worker = definition.start({ concurrency: workPlanOf(ctx).capacity });
  worker.ended.catch((error: unknown) =>
    ctx.shared.reportUnexpected(ctx.incarnation, `${definition.name} at work`, error),
  );
  return worker;
}

/** Goes on from the last checkpoint, step by step. Some do not wait until it is kept. */
async function attempt(ctx: ClientContext, context: TaskContext<TaskState>): Promise<Result> {
  const { shared, incarnation, random } = ctx;
  const run = shared.work.began(incarnation, JOB, context);
  const steps = 1 + random.below(MAX_STEPS);
  const waits = random.chance(0.6);
  let allSaved: Promise<unknown> = Promise.resolve();
  for (let step = run.from + 1; step <= run.from + steps; step++) {
    await ctx.sleep(shared.plan.holdMs);
    const saving = saveCheckpoint(ctx, context, run, step);
    allSaved = Promise.all([allSaved, saving]);
    allSaved.catch(() => undefined);
    if (waits) await saving;
    if (random.chance(0.2)) await context.progress(step);
    if (random.chance(0.2)) await context.guard.put(`${GUARDED_PREFIX}${JOB}/${run.id}`, `${run.index}`);
    if (!shared.faultsEnded && random.chance(workPlanOf(ctx).failing)) throw new Error("injected failure");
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
