/** Workload operations for `unavailable()`: each worker's service fails now and then, under ordered, rate-limited keys. */
import { unavailable } from "../../../client/context/unavailable.ts";
import type { TaskDefinition } from "../../../work/tasks/tasks.ts";
import type { BackgroundJob, ClientContext, Operation } from "../recipes/client-context.ts";
import { EFFECT_PREFIX, OUTAGE_RATE, OUTAGE_TYPE } from "./history.ts";
import { workPlanOf } from "./queue-operations.ts";
import type { TaskState } from "./recorder.ts";
import { type Result, startWorker } from "./task-operations.ts";

const TASKS_AT_ONCE = 4;
const OUTAGE_CHANCE = 0.25;
const MAX_OUTAGE_MS = 800;

function definitionOf(ctx: ClientContext): TaskDefinition<null, Result, TaskState> {
  const { shared, incarnation, random } = ctx;
  let downUntil = Number.NEGATIVE_INFINITY;
  return ctx.cached("outage type", () =>
    ctx.quorate.tasks.define<null, Result, TaskState>(
      OUTAGE_TYPE,
      async (_, context) => {
        const run = shared.work.began(incarnation, OUTAGE_TYPE, context);
        await new Promise<void>((resolve) => incarnation.clock.after(random.below(shared.plan.holdMs), resolve));
        const now = incarnation.clock.now();
        if (random.bernoulli(OUTAGE_CHANCE)) downUntil = now + random.below(MAX_OUTAGE_MS);
        run.isRefused = now <= downUntil && !shared.faultsEnded;
        if (run.isRefused) unavailable("injected outage");
        context.effect(`${EFFECT_PREFIX}${OUTAGE_TYPE}/${run.id}`, `${run.index}`);
        return { run: run.index };
      },
      { attempts: Number.POSITIVE_INFINITY, perKey: { concurrency: 1, rate: OUTAGE_RATE } },
    ),
  );
}

export const useOutages: Operation = async (ctx) => {
  const { shared, random } = ctx;
  const tasks = Array.from({ length: TASKS_AT_ONCE }, () => ({
    input: null,
    id: `o${shared.nextNumber("task")}`,
    key: `k${random.below(workPlanOf(ctx).keys)}`,
  }));
  for (const handle of await definitionOf(ctx).submitAll(tasks, ctx.callOptions()))
    await handle.result(ctx.callOptions());
};

export const workThroughOutages: BackgroundJob = async (ctx) => void startWorker(ctx, definitionOf(ctx));
