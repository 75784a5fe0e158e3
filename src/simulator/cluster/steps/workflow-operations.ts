/** Workload operations that submit workflows, send them messages, cancel, retry and rewind them, and run their workers. */

import { hasCode } from "../../../client/context/operation-context.ts";
import { SharedLimit } from "../../../work/handlers/shared-limit.ts";
import type { TaskHandle } from "../../../work/tasks/handle.ts";
import type { TaskDefinition } from "../../../work/tasks/tasks.ts";
import { limitRunCache } from "../../../work/tasks/worker/shared/run-cache.ts";
import { pick } from "../plan/pick.ts";
import type { BackgroundJob, ClientContext, Operation } from "../recipes/client-context.ts";
import { outcomeOfError } from "../recipes/write-outcome.ts";
import { purge, useFeature } from "../work/feature-operations.ts";
import {
  acknowledgedAt,
  type FlowInput,
  type FlowMessage,
  type FlowResult,
  KEY_CONCURRENCY,
  type MessageSend,
  type RetryCall,
  type Workflow,
} from "./history.ts";
import type { TypeName } from "./script.ts";
import { LIMIT_KEY, ScriptRun, stepsPlanOf } from "./script-run.ts";
import { attendedScript, FROM, unattendedScript } from "./workload-scripts.ts";

const MAX_WORKER_LIFETIME_MS = 8_000;
const MAX_DRAIN_TIMEOUT_MS = 300;
const MAX_ACTIONS_UNTIL_CANCEL = 6;
const REWIND_IDS = ["a", "b", "c"];

type Definitions = { readonly [name in TypeName]: TaskDefinition<FlowInput, FlowResult> };

function typesOf(ctx: ClientContext): Definitions {
  return ctx.cached("workflow types", () => {
    const { attempts, localBackoffMs } = stepsPlanOf(ctx);
    const define = (name: TypeName): Definitions[TypeName] =>
      ctx.quorate.tasks.define<FlowInput, FlowResult>(
        name,
        (input, task) => new ScriptRun(ctx, typesOf(ctx), name, input, task).finish(input.script),
        {
          ...(localBackoffMs !== undefined && { steps: { localBackoffMs } }),
          attempts,
          retry: { baseMs: 20, maxMs: 500 },
          perKey: { concurrency: KEY_CONCURRENCY },
        },
      );
    return { flow: define("flow"), child: define("child") };
  });
}

/** Takes the next action for a random unfinished workflow. New workflows start only while there are faults. */
export const useWorkflows: Operation = async (ctx) => {
  const { random, shared } = ctx;
  const { steps, faultsEnded } = shared;
  const { featureShare, cancelling, atOnce, rewinding = 0 } = stepsPlanOf(ctx);
  if (!faultsEnded && random.bernoulli(featureShare)) return await useUnattended(ctx);
  // Only children have this type.
  if (!faultsEnded && random.bernoulli(cancelling / 2)) await purge(ctx, typesOf(ctx).child, "", false);
  if (!faultsEnded && steps.unfinished.length < atOnce) steps.workflows.push(drawWorkflow(ctx));
  if (steps.unfinished.length === 0) return;
  const workflow = pick(random, steps.unfinished);
  if (workflow.state === "new") await submit(ctx, workflow);
  if (workflow.actionsUntilCancel-- === 0) return await cancel(ctx, workflow);
  const handle = typesOf(ctx).flow.handle(workflow.id);
  const mayRewind =
    rewinding > 0 &&
    !faultsEnded &&
    steps.runs.some(
      ({ id, observations }) => id === workflow.id && observations.some(({ label }) => label === workflow.fromLabel),
    );
  if (mayRewind && random.bernoulli(rewinding)) return await rewind(ctx, handle, workflow);
  const unsent = workflow.messages.filter((message) => acknowledgedAt(message) === Number.POSITIVE_INFINITY);
  const messages = unsent.slice(0, 1 + random.below(2));
  // A duplicate is sent only with a new message, so that it cannot make up for a lost wake-up.
  if (messages.length > 0 && random.bernoulli(0.3)) messages.push(pick(random, workflow.messages));
  const sent = await Promise.all(messages.map((message) => send(ctx, handle, message)));
  if (sent.includes(true)) return;
  const { state } = await handle.status({ details: random.bernoulli(0.2), ...ctx.callOptions() });
  if (state === "failed" && workflow.actionsUntilCancel > 0 && random.bernoulli(0.5)) workflow.actionsUntilCancel = 0;
  else if (state === "failed") await retry(ctx, handle, workflow);
  else if (state === "done" || state === "cancelled") workflow.state = "finished";
};

/** Debounces, purges, schedules or transactionally submits a workflow that finishes without the help of clients. */
function useUnattended(ctx: ClientContext): Promise<void> {
  const input = (debounced: number | null): FlowInput => {
    const script = unattendedScript(ctx.random, stepsPlanOf(ctx));
    return { script, root: null, site: null, debounced };
  };
  return useFeature(ctx, { type: typesOf(ctx).flow, input });
}

function drawWorkflow(ctx: ClientContext): Workflow {
  const { random, shared } = ctx;
  const plan = stepsPlanOf(ctx);
  const { script, fromLabel, messageNames } = attendedScript(random, plan);
  return {
    id: `w${shared.nextNumber("workflow")}`,
    script,
    fromLabel,
    isKeyed: random.bernoulli(plan.keyed),
    messages: messageNames.map((name) => ({ number: shared.nextNumber("workflow message"), name, sends: [] })),
    retries: new Set(),
    actionsUntilCancel: random.bernoulli(plan.cancelling) ? 1 + random.below(MAX_ACTIONS_UNTIL_CANCEL) : -1,
    state: "new",
  };
}

async function submit(ctx: ClientContext, workflow: Workflow): Promise<void> {
  const { id, script, isKeyed } = workflow;
  const labels = /[02468]$/.test(id) ? { root: `of-${id}` } : {};
  const options = { id, ...(isKeyed ? { key: LIMIT_KEY } : {}), labels, ...ctx.callOptions() };
  await typesOf(ctx).flow.submit({ script, root: id, site: null }, options);
  if (workflow.state === "new") workflow.state = "submitted";
}

/** Returns false if the task has finished. */
async function send(ctx: ClientContext, handle: TaskHandle<FlowResult>, message: FlowMessage): Promise<boolean> {
  const { timestamp } = ctx.shared.steps;
  const { name, number, sends } = message;
  const call: MessageSend = { invoked: timestamp(), returned: null, outcome: "in flight" };
  sends.push(call);
  try {
    await handle.send(name, number, { id: `m${number}`, ...ctx.callOptions() });
    call.outcome = "acknowledged";
    return true;
  } catch (error) {
    call.outcome = outcomeOfError(error);
    if (!hasCode(error, "TASK_FINISHED")) throw error;
    return false;
  } finally {
    call.returned = timestamp();
  }
}

/** Cancels the workflow or a descendant. It is not repeated after an error, so the workers must complete it. */
async function cancel(ctx: ClientContext, workflow: Workflow): Promise<void> {
  const { random, shared } = ctx;
  const latest = random.bernoulli(0.3) ? shared.steps.runs.findLast(({ root }) => root === workflow.id) : undefined;
  const handle = typesOf(ctx)[latest?.type ?? "flow"].handle(latest?.id ?? workflow.id);
  await handle.cancel(ctx.callOptions()).catch((error: unknown) => {
    // The task has failed, and steps have followed that.
    if (hasCode(error, "FAILED_PRECONDITION")) return;
    // The child may have been purged.
    if (latest?.type !== "child" || !hasCode(error, "TASK_UNKNOWN")) throw error;
  });
}

async function retry(ctx: ClientContext, handle: TaskHandle<FlowResult>, { retries }: Workflow): Promise<void> {
  const { timestamp } = ctx.shared.steps;
  const call: RetryCall = { hasFrom: ctx.random.bernoulli(0.4), invoked: timestamp(), returned: null };
  retries.add(call);
  try {
    await handle.retry({ ...(call.hasFrom ? { from: FROM } : { keepSteps: true }), ...ctx.callOptions() });
  } catch (error) {
    if (
      !call.hasFrom ||
      !(hasCode(error, "INVALID_ARGUMENT") || /may have lost a race|share the name/.test(String(error)))
    )
      throw error;
    // The task failed before it reached that step, or a crash has hidden whether a receive lost its race.
    retries.delete(call);
  } finally {
    call.returned = timestamp();
  }
}

/** Clients share a few IDs, so their calls race and repeat. After an error, the workers must unlock the task. */
async function rewind(ctx: ClientContext, handle: TaskHandle<FlowResult>, { retries }: Workflow): Promise<void> {
  if (ctx.random.bernoulli(0.2)) {
    await handle.wake(ctx.callOptions());
    return;
  }
  const { timestamp } = ctx.shared.steps;
  const call: RetryCall = { hasFrom: true, isRewind: true, invoked: timestamp(), returned: null };
  retries.add(call);
  try {
    const id = pick(ctx.random, REWIND_IDS);
    const { outcome } = await handle.rewind({ from: FROM, messages: "keep", id, ...ctx.callOptions() });
    if (outcome !== "rewound") retries.delete(call);
  } catch (error) {
    if (!hasCode(error, "INVALID_ARGUMENT")) throw error;
    // The task has not reached that step.
    retries.delete(call);
  } finally {
    call.returned = timestamp();
  }
}

export function workOnWorkflows(name: TypeName): BackgroundJob {
  return (ctx) => runWorkers(ctx, typesOf(ctx)[name]);
}

/** Runs a worker. It is replaced only while there are faults, because a new worker could make up for a lost wake-up. */
export async function runWorkers<In, Out>(ctx: ClientContext, type: TaskDefinition<In, Out>): Promise<void> {
  const { random, shared, incarnation } = ctx;
  const { runCache } = stepsPlanOf(ctx);
  if (runCache !== undefined) limitRunCache(ctx.quorate.store, runCache);
  for (;;) {
    const { capacity, eagerStart, totalConcurrency: concurrency } = stepsPlanOf(ctx);
    const limited =
      concurrency === undefined
        ? {}
        : { sharedLimit: ctx.cached("shared limit", () => new SharedLimit({ concurrency })) };
    const worker = type.start({ concurrency: capacity, eagerStart, ...limited });
    // Tasks fail on purpose here. The listener keeps them out of the output.
    worker.on("failed", () => undefined);
    worker.ended.catch((error: unknown) => shared.reportUnexpected(incarnation, `the worker of ${type.name}`, error));
    await ctx.sleep(MAX_WORKER_LIFETIME_MS);
    if (shared.faultsEnded) return;
    await worker.drain({ timeoutMs: random.between(1, MAX_DRAIN_TIMEOUT_MS) }).catch((error: unknown) => {
      if (!hasCode(error, "TIMEOUT")) throw error;
    });
  }
}
