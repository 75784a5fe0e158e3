/** Workload operations for unique keys: clients compete for a few keys, whose holders run, fail, snooze, or are replaced or removed. */
import { hasCode } from "../../../client/context/operation-context.ts";
import { snooze } from "../../../client/context/snooze.ts";
import type { TaskDefinition } from "../../../work/tasks/tasks.ts";
import { pick } from "../plan/pick.ts";
import type { BackgroundJob, ClientContext, Operation } from "../recipes/client-context.ts";
import { outcomeOfError } from "../recipes/write-outcome.ts";
import { purge } from "./feature-operations.ts";
import { EFFECT_PREFIX, UNIQUE_TYPE, type UniqueSubmission } from "./history.ts";
import type { TaskState } from "./recorder.ts";
import { cancel, type Result, startWorker } from "./task-operations.ts";

const ATTEMPTS = 2;
const MAX_DELAY_MS = 200;
/** Clients submit at multiples of this, so that they race. */
const ROUND_MS = 200;

function definitionOf(ctx: ClientContext): TaskDefinition<null, Result, TaskState> {
  const { shared, incarnation, random } = ctx;
  return ctx.cached("unique type", () =>
    ctx.quorate.tasks.define<null, Result, TaskState>(
      UNIQUE_TYPE,
      async (_, context) => {
        const run = shared.work.began(incarnation, UNIQUE_TYPE, context);
        await new Promise<void>((resolve) => incarnation.clock.after(random.below(shared.plan.holdMs), resolve));
        if (random.bernoulli(0.2)) snooze(random.below(MAX_DELAY_MS));
        if (random.bernoulli(0.3)) throw new Error("injected failure");
        context.effect(`${EFFECT_PREFIX}${UNIQUE_TYPE}/${run.id}`, `${run.index}`);
        return { run: run.index };
      },
      { attempts: ATTEMPTS, retry: { baseMs: 20 } },
    ),
  );
}

export const useUniqueKeys: Operation = async (ctx) => {
  const { random, incarnation, shared } = ctx;
  const { clock } = incarnation;
  await new Promise<void>((resolve) => clock.after(ROUND_MS - (clock.wallClock() % ROUND_MS), resolve));
  const ids = await Promise.all([submit(ctx, "started"), submit(ctx, "finished")]);
  const [type, id] = [definitionOf(ctx), pick(random, ids)];
  if (random.bernoulli(0.1)) await purge(ctx, type, id, false);
  if (random.bernoulli(0.8)) return;
  // A task that has begun its last attempt may have failed by now.
  const retried = random.bernoulli(0.5) ? shared.work.runs.findLast(({ attempt }) => attempt === ATTEMPTS) : undefined;
  try {
    await cancel(ctx, UNIQUE_TYPE, type.handle(retried?.id ?? id));
  } catch (error) {
    if (!hasCode(error, "TASK_UNKNOWN")) throw error;
  }
  // The cancelled task may still be running.
  await submit(ctx, "finished");
};

/** Each value of `until` has one key. */
async function submit(ctx: ClientContext, until: UniqueSubmission["until"]): Promise<string> {
  const { random, shared } = ctx;
  const { work } = shared;
  const id = `u${work.unique.length}-`;
  const onConflict = until === "finished" && random.bernoulli(0.15) ? "replace" : "keep";
  const call: UniqueSubmission = {
    id,
    until,
    onConflict,
    holder: null,
    invoked: work.timestamp(),
    returned: null,
    outcome: "in flight",
  };
  work.unique.push(call);
  const waits = pick(random, [{}, {}, { key: "k" }, { delayMs: random.between(1, MAX_DELAY_MS) }]);
  try {
    const handle = await definitionOf(ctx).submit(null, {
      id,
      unique: { key: until, until, onConflict },
      ...waits,
      ...ctx.callOptions(),
    });
    call.holder = handle.duplicate ? handle.id : null;
    work.finished(call, "acknowledged");
    return handle.id;
  } catch (error) {
    work.finished(call, outcomeOfError(error));
    throw error;
  }
}

export const workOnUniqueTasks: BackgroundJob = async (ctx) => void startWorker(ctx, definitionOf(ctx));
