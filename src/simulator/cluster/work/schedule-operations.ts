/** Programs that run schedules, and do what they are for. */
import type { TaskContext } from "../../../client/work/tasks/attempt.ts";
import type { Role, Use, User } from "../recipes/client-context.ts";
import { fateOf } from "../recipes/write-outcome.ts";
import { EFFECT_PREFIX } from "./history.ts";
import type { TaskState } from "./recorder.ts";
import { type Result, start, taskOptions } from "./task-operations.ts";

/** The type of the tasks, and the schedule. */
export const TICK = "tick";
export const EVERY = "every";
const EVERY_MS = 1_000;
const LOOKS_EVERY_MS = 100;

/** Sees to it that there is a schedule, and waits until it fires. */
export const useSchedules: Use = async (user) => {
  const { stage } = user;
  if (!stage.work.schedules.some(({ fate }) => fate === "acknowledged")) await put(user);
  const fired = (): number => stage.work.runs.filter(({ type }) => type === TICK).length;
  const before = fired();
  while (fired() === before && !user.stopping.aborted) await user.sleep(LOOKS_EVERY_MS);
};

async function put(user: User): Promise<void> {
  const { schedules } = user.stage.work;
  try {
    const options = { everyMs: EVERY_MS, task: TICK, missed: "all" } as const;
    const first = await user.quorate.schedules.put(EVERY, options, user.patience());
    schedules.push({ name: EVERY, everyMs: EVERY_MS, fate: "acknowledged", first });
  } catch (error) {
    schedules.push({ name: EVERY, everyMs: EVERY_MS, fate: fateOf(error), first: null });
    throw error;
  }
}

export const runSchedules: Role = (user) => user.quorate.schedules.run({ signal: user.stopping });

export const workOnTicks: Role = async (user) => {
  const handler = (_: null, context: TaskContext<TaskState>): Result => {
    const { index, id } = user.stage.work.began(user.life, TICK, context);
    context.effect(`${EFFECT_PREFIX}${TICK}/${id}`, `${index}`);
    return { run: index };
  };
  start(user, user.quorate.tasks.define<null, Result, TaskState>(TICK, handler, taskOptions(user)));
};
