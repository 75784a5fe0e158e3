/** Workload operations that create and run a schedule, and execute the tasks that it submits. */
import type { TaskContext } from "../../../work/tasks/store/task-context.ts";
import type { BackgroundJob, ClientContext, Operation } from "../recipes/client-context.ts";
import { outcomeOfError } from "../recipes/write-outcome.ts";
import { EFFECT_PREFIX } from "./history.ts";
import type { TaskState } from "./recorder.ts";
import { type Result, startWorker, taskOptions } from "./task-operations.ts";

/** The type of the tasks that the schedule submits. */
export const TICK = "tick";
/** The name of the schedule. */
export const EVERY = "every";
const EVERY_MS = 1_000;
const POLL_INTERVAL_MS = 100;

/** Ensures that the schedule exists, and waits until it fires. */
export const useSchedules: Operation = async (ctx) => {
  const { shared } = ctx;
  if (!shared.work.schedules.some(({ outcome }) => outcome === "acknowledged")) await put(ctx);
  const fired = (): number => shared.work.runs.filter(({ type }) => type === TICK).length;
  const before = fired();
  while (fired() === before && !ctx.stopping.aborted) await ctx.sleep(POLL_INTERVAL_MS);
};

async function put(ctx: ClientContext): Promise<void> {
  const { schedules } = ctx.shared.work;
  try {
    const options = { everyMs: EVERY_MS, task: TICK, missed: "all" } as const;
    const first = await ctx.quorate.schedules.put(EVERY, options, ctx.callOptions());
    schedules.push({ name: EVERY, everyMs: EVERY_MS, outcome: "acknowledged", first });
  } catch (error) {
    schedules.push({ name: EVERY, everyMs: EVERY_MS, outcome: outcomeOfError(error), first: null });
    throw error;
  }
}

/** Runs one scheduler per client, however many operations need it. */
export const runSchedules: BackgroundJob = (ctx) =>
  ctx.cached("scheduler", () => ctx.quorate.schedules.run({ signal: ctx.stopping }));

export const workOnTicks: BackgroundJob = async (ctx) => {
  const handler = (_: null, context: TaskContext<TaskState>): Result => {
    const { index, id } = ctx.shared.work.began(ctx.incarnation, TICK, context);
    context.effect(`${EFFECT_PREFIX}${TICK}/${id}`, `${index}`);
    return { run: index };
  };
  startWorker(ctx, ctx.quorate.tasks.define<null, Result, TaskState>(TICK, handler, taskOptions(ctx)));
};
