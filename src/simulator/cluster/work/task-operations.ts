/** Programs that submit tasks, wait for them or cancel them, and programs that work on them. */
import { hasCode } from "../../../client/context/operation-context.ts";
import type { TaskContext } from "../../../client/work/tasks/attempt.ts";
import type { TaskHandle } from "../../../client/work/tasks/handle.ts";
import type { TaskWorker } from "../../../client/work/tasks/task-worker.ts";
import type { TaskDefinition, TaskOptions, TaskType } from "../../../client/work/tasks/tasks.ts";
import type { Role, Use, User } from "../recipes/client-context.ts";
import { fateOf } from "../recipes/write-outcome.ts";
import { EFFECT_PREFIX, GUARDED_PREFIX, type TaskRun } from "./history.ts";
import { workPlanOf } from "./queue-operations.ts";
import type { TaskState } from "./recorder.ts";

/** The type of tasks. */
const JOB = "job";
const MOST_STEPS = 4;
const MOST_WAITING = 6;
const AGAIN_MS = 60;
const MOST_DELAY_MS = 300;
/** A worker is drained, and another started, after up to so long. */
const WORKS_FOR_MS = 4_000;
const DRAINS_FOR_MS = 1_000;

/** What a task is told, and what comes of it: the attempt whose result it is. */
export interface Result {
  readonly run: number;
}

/** Of all types: short pauses, so that much happens in a run. */
export function taskOptions(user: User): TaskOptions {
  const { retryMs } = workPlanOf(user);
  return { attempts: 6, retry: { baseMs: Math.max(5, retryMs), maxMs: 2_000 } };
}

function typeOf(user: User): TaskType<null, Result> {
  return user.kept("task type", () => user.quorate.tasks.type<null, Result>(JOB, taskOptions(user)));
}

export const useTasks: Use = async (user) => {
  const { random, stage } = user;
  const { sharedIds } = workPlanOf(user);
  while (waiting(user) > MOST_WAITING && !stage.calm) await user.sleep(AGAIN_MS);
  const isShared = random.chance(sharedIds);
  const id = isShared ? `s${Math.floor(stage.nextUse("shared task") / 2)}` : `t${stage.nextUse("task")}`;
  const handle = await submit(user, id);
  if (random.chance(0.2)) await cancel(user, handle);
  if (random.chance(0.2)) await handle.status(user.patience());
  if (random.chance(0.6)) await end(user, handle);
};

/** Until it is known that it was. */
async function submit(user: User, id: string): Promise<TaskHandle<Result>> {
  const { random, stage, life } = user;
  const delayMs = random.chance(0.2) ? random.between(1, MOST_DELAY_MS) : 0;
  for (;;) {
    const submission = stage.work.submit(life, JOB, id);
    try {
      const handle = await typeOf(user).submit(null, { id, delayMs, ...user.patience() });
      submission.isDuplicate = handle.duplicate;
      stage.work.over(submission, "acknowledged");
      return handle;
    } catch (error) {
      const fate = fateOf(error);
      stage.work.over(submission, fate);
      if (fate !== "unknown" || user.stopping.aborted) throw error;
      await user.sleep(AGAIN_MS);
    }
  }
}

async function cancel(user: User, handle: TaskHandle<Result>): Promise<void> {
  const { stage, life } = user;
  const invoked = stage.work.moment();
  const wasOpen = await handle.cancel(user.limited());
  const returned = stage.work.moment();
  stage.work.cancellations.push({ type: JOB, id: handle.id, program: life.name, wasOpen, invoked, returned });
}

async function end(user: User, handle: TaskHandle<Result>): Promise<void> {
  const { stage, life } = user;
  const told = (state: "done" | "failed" | "cancelled", run: number | null): void => {
    stage.work.ends.push({ type: JOB, id: handle.id, program: life.name, state, run, at: stage.work.moment() });
  };
  try {
    const { run } = await handle.result(stage.calm ? user.patience() : user.limited());
    told("done", run);
  } catch (error) {
    if (hasCode(error, "TASK_FAILED")) told("failed", null);
    else if (hasCode(error, "TASK_CANCELLED")) told("cancelled", null);
    else throw error;
  }
}

/** Tasks that may be open, about. */
function waiting({ stage }: User): number {
  const { submissions, runs } = stage.work;
  const begun = runs.filter(({ type }) => type === JOB);
  return new Set(submissions.map(({ id }) => id)).size - new Set(begun.map(({ id }) => id)).size;
}

/** Works all its life, with one worker after the other. */
export const workOnTasks: Role = async (user) => {
  const { random, quorate } = user;
  const definition: TaskDefinition<null, Result, TaskState> = quorate.tasks.define<null, Result, TaskState>(
    JOB,
    (_, context) => attempt(user, context),
    taskOptions(user),
  );
  for (;;) {
    const worker = start(user, definition);
    await user.sleep(WORKS_FOR_MS);
    const limit = random.chance(0.5) ? { timeoutMs: random.between(1, DRAINS_FOR_MS) } : {};
    await worker.drain(limit).catch((error: unknown) => {
      if (!hasCode(error, "TIMEOUT")) throw error;
    });
  }
};

/** A worker that must not end before it is told to. */
export function start<Out, State>(user: User, definition: TaskDefinition<null, Out, State>): TaskWorker {
  const worker = definition.start({ concurrency: workPlanOf(user).capacity });
  worker.ended.catch((error: unknown) => user.stage.unexpected(user.life, `${definition.name} at work`, error));
  return worker;
}

/** Goes on from the last checkpoint, step by step. Some do not wait until it is kept. */
async function attempt(user: User, context: TaskContext<TaskState>): Promise<Result> {
  const { stage, life, random } = user;
  const run = stage.work.began(life, JOB, context);
  const steps = 1 + random.below(MOST_STEPS);
  const waits = random.chance(0.6);
  let kept: Promise<unknown> = Promise.resolve();
  for (let step = run.from + 1; step <= run.from + steps; step++) {
    await user.sleep(stage.plan.holdMs);
    const keeping = keep(user, context, run, step);
    kept = Promise.all([kept, keeping]);
    kept.catch(() => undefined);
    if (waits) await keeping;
    if (random.chance(0.2)) await context.progress(step);
    if (random.chance(0.2)) await context.guard.put(`${GUARDED_PREFIX}${JOB}/${run.id}`, `${run.index}`);
    if (!stage.calm && random.chance(workPlanOf(user).failing)) throw new Error("as the plan says");
  }
  await kept;
  context.effect(`${EFFECT_PREFIX}${JOB}/${run.id}`, `${run.index}`);
  return { run: run.index };
}

async function keep(user: User, context: TaskContext<TaskState>, run: TaskRun, step: number): Promise<void> {
  const { work } = user.stage;
  const checkpoint = work.checkpoint(run, step);
  try {
    await context.checkpoint({ step, run: run.index });
    work.over(checkpoint, "acknowledged");
  } catch (error) {
    work.over(checkpoint, fateOf(error));
    throw error;
  }
}
