/** Workload operations for `perKey.fair`: one key keeps a backlog, and new keys submit one task each. */
import { snooze } from "../../../client/context/snooze.ts";
import type { TaskDefinition } from "../../../work/tasks/tasks.ts";
import type { BackgroundJob, ClientContext, Operation } from "../recipes/client-context.ts";
import { EFFECT_PREFIX, FAIR_TYPE, MEASURED_KEY_PREFIX } from "./history.ts";
import { workPlanOf } from "./queue-operations.ts";
import type { TaskState } from "./recorder.ts";
import { type Result, startWorker } from "./task-operations.ts";

const BACKLOG = 30;
/** With more clients than this, the backlog is seldom refilled, so that workers alternate between busy and idle. */
const FEW_CLIENTS = 3;
const MAX_DELAY_MS = 300;

function definitionOf(ctx: ClientContext): TaskDefinition<null, Result, TaskState> {
  const { shared, incarnation, random } = ctx;
  const { failing, retryMs } = workPlanOf(ctx);
  return ctx.cached("fair type", () =>
    ctx.quorate.tasks.define<null, Result, TaskState>(
      FAIR_TYPE,
      async (_, context) => {
        const { id, index } = shared.work.began(incarnation, FAIR_TYPE, context);
        if (!ctx.stopping.aborted) {
          // Shorter handlers put more claims between the faults.
          const holdMs = shared.plan.holdMs / (shared.faultsEnded ? 1 : 3);
          await new Promise<void>((resolve) => incarnation.clock.after(holdMs * random.between(1, 2), resolve));
          if (random.bernoulli(failing / 2)) snooze(retryMs);
          if (random.bernoulli(failing / 2)) throw new Error("injected failure");
        }
        context.effect(`${EFFECT_PREFIX}${FAIR_TYPE}/${id}`, `${index}`);
        return { run: index };
      },
      { attempts: Number.POSITIVE_INFINITY, retry: () => retryMs, perKey: { fair: true } },
    ),
  );
}

export const useTenants: Operation = async (ctx) => {
  const { shared, random } = ctx;
  const type = definitionOf(ctx);
  // A fault can hold up one admission for any time. The first task after the faults waits for the recovery.
  for (const prefix of shared.faultsEnded ? ["new", MEASURED_KEY_PREFIX] : ["new"]) {
    const { blocked, waiting } = await type.length(ctx.callOptions());
    const target = shared.plan.programs <= FEW_CLIENTS ? BACKLOG : 2 * BACKLOG * Number(random.bernoulli(0.04));
    const backlog = Array.from({ length: target - blocked - waiting }, () => ({
      input: null,
      id: `b${shared.nextNumber("task")}`,
      ...(random.bernoulli(0.9) && { key: "busy" }),
    }));
    await type.submitAll(backlog, ctx.callOptions());
    const key = `${prefix}${shared.nextNumber("tenant")}`;
    const delayMs = random.bernoulli(0.3) ? random.between(1, MAX_DELAY_MS) : 0;
    await (await type.submit(null, { id: key, key, delayMs, ...ctx.callOptions() })).result(ctx.callOptions());
  }
};

export const workOnTenants: BackgroundJob = async (ctx) => void startWorker(ctx, definitionOf(ctx));
