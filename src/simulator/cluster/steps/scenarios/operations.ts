/** Runs the scenarios of a plan, each as its own task type, and checks their instances. */
import { hasCode } from "../../../../client/context/operation-context.ts";
import { isError, QuorateError } from "../../../../errors.ts";
import type { RunningTask } from "../../../../work/tasks/run/workflow-context.ts";
import type { Coverage } from "../../coverage.ts";
import type { Violation } from "../../history.ts";
import { pick } from "../../plan/pick.ts";
import type { RecipePlan } from "../../plan/recipe-plan.ts";
import type { ScenarioName } from "../../plan/steps-plan.ts";
import type { BackgroundJob, ClientContext, Operation } from "../../recipes/client-context.ts";
import type { Instance } from "../history.ts";
import { endsRun, LIMIT_KEY, stepsPlanOf } from "../script-run.ts";
import { runWorkers } from "../workflow-operations.ts";
import { bulkCancellation } from "./bulk-cancellation.ts";
import { continuation, publish, request, spawn, stream } from "./communication.ts";
import { cleanup, deadline, heldSlot, patch, race, retries } from "./control-flow.ts";
import { failedCleanup } from "./failed-cleanup.ts";
import { errorClass, lockedSteps, repair } from "./hazards.ts";
import { INJECTED, type Scenario, type ScenarioInput, type ScenarioType, type ScenarioTypes } from "./scenario.ts";

const scenarios: { readonly [name in ScenarioName]: Scenario } = {
  retries,
  deadline,
  cleanup,
  patch,
  heldSlot,
  race,
  failedCleanup,
  continuation,
  spawn,
  publish,
  stream,
  request,
  errorClass,
  lockedSteps,
  repair,
  bulkCancellation,
};

/** The most unfinished instances of one scenario. */
const AT_ONCE = 3;
/** Enough that crashes fail no task. */
const ATTEMPTS = 50;

function typesOf(ctx: ClientContext, name: ScenarioName): ScenarioTypes {
  const type = typeOf(ctx, name, "scenario");
  return { type, otherType: scenarios[name].hasOtherType === true ? typeOf(ctx, name, "other") : type };
}

function typeOf(ctx: ClientContext, name: ScenarioName, prefix: string): ScenarioType {
  return ctx.cached(`${prefix} ${name}`, () =>
    ctx.quorate.tasks.define<ScenarioInput, unknown>(
      `${prefix}-${name}`,
      (input, task) => runHandler(ctx, input, task),
      {
        attempts: ATTEMPTS,
        retry: { baseMs: 20, maxMs: 200 },
        ...scenarios[name].options,
      },
    ),
  );
}

async function runHandler(ctx: ClientContext, input: ScenarioInput, task: RunningTask): Promise<unknown> {
  const { shared, random, incarnation } = ctx;
  const instance = shared.steps.instances[input.index] as Instance;
  const { name, notes } = instance;
  const note = (text: string): void => {
    notes.push({ text, fence: Number(task.fence), at: shared.steps.timestamp().at });
    notes.sort((a, b) => a.fence - b.fence);
  };
  const work = (text: string) => (): Promise<void> => {
    note(text);
    return ctx.sleep(shared.plan.holdMs);
  };
  const suspend = (): Promise<unknown> => task.sleep("pause", 50 + random.below(stepsPlanOf(ctx).waitMs));
  try {
    return await scenarios[name].handler({ ctx, ...typesOf(ctx, name), task, input, instance, note, work, suspend });
  } catch (error) {
    const isExpected = endsRun(task, error) || (isError(error) && error.message === INJECTED);
    if (!isExpected) shared.reportUnexpected(incarnation, `the handler of ${task.id} (${name})`, error);
    throw error;
  }
}

/** Acts on a new or an unfinished instance. New ones start only while there are faults. */
export const useScenarios: Operation = async (ctx) => {
  const { random, shared } = ctx;
  const { instances, timestamp } = shared.steps;
  const unfinished = instances.filter(({ outcome }) => outcome === null);
  const planned = stepsPlanOf(ctx).scenarios;
  const drawn = pick(random, planned);
  // A run has few instances, so chance alone could leave out a scenario.
  const name = planned.find((each) => !instances.some((instance) => instance.name === each)) ?? drawn;
  if (shared.faultsEnded || unfinished.filter((other) => other.name === name).length >= AT_ONCE) {
    return unfinished.length === 0 ? undefined : await advance(ctx, pick(random, unfinished));
  }
  const identity = { index: instances.length, name, variant: random.below(12), createdAt: timestamp().at };
  const instance: Instance = { ...identity, notes: [], problems: [], position: 0, isSubmitted: false, outcome: null };
  instances.push(instance);
  await advance(ctx, instance);
};

async function advance(ctx: ClientContext, instance: Instance): Promise<void> {
  const { index, name } = instance;
  const [scenario, types, id] = [scenarios[name], typesOf(ctx, name), `s${index}`];
  const { type } = types;
  if (!instance.isSubmitted && scenario.startsItself !== true) {
    await type.submit({ index }, { id, ...(scenario.options?.perKey && { key: LIMIT_KEY }), ...ctx.callOptions() });
    instance.isSubmitted = true;
  }
  const handle = type.handle(id);
  await scenario.act?.(ctx, handle, instance, types);
  const { state } = await handle.status(ctx.callOptions());
  if (state !== "done" && state !== "failed" && state !== "cancelled") return;
  if (state === "failed" && scenario.repairsFailures === true) return;
  const text = await handle.result(ctx.callOptions()).then(JSON.stringify, (error: unknown) => {
    if (!(error instanceof QuorateError) || !hasCode(error, "TASK_FAILED", "TASK_CANCELLED")) throw error;
    return `${error.code} ${error.message}`;
  });
  instance.outcome ??= { text, at: ctx.shared.steps.timestamp().at };
  await scenario.act?.(ctx, handle, instance, types);
}

export const workOnScenarios: BackgroundJob = async (ctx) => {
  const types = stepsPlanOf(ctx).scenarios.flatMap((name): ScenarioType[] => Object.values(typesOf(ctx, name)));
  await Promise.all([...new Set(types)].map((type) => runWorkers(ctx, type)));
};

/** Returns the first violation, and counts the instances. They have all finished. */
export function checkScenarios(instances: readonly Instance[], plan: RecipePlan, coverage: Coverage): Violation | null {
  const shifts = plan.steps?.wallShiftsMs ?? [0];
  // A clock that was stopped stays behind.
  const stoppedMs = plan.faults.reduce((sum, { kind, forMs }) => sum + (kind === "freeze" ? forMs : 0), 0);
  const skewMs = Math.max(...shifts) - Math.min(...shifts) + stoppedMs;
  for (const [name, all] of Map.groupBy(instances, (instance) => instance.name)) {
    const scenario = scenarios[name];
    for (const instance of all) {
      coverage.hit(`steps: scenario ${name}`);
      const [outcome, notes] = [instance.outcome?.text ?? "", instance.notes.map(({ text }) => `${text} `).join("")];
      const [problem] = [
        ...(scenario.outcome.test(outcome) ? [] : [`its outcome ${outcome} does not match ${scenario.outcome}`]),
        ...(scenario.notes?.test(notes) === false ? [`"${notes}" does not match ${scenario.notes}`] : []),
        ...instance.problems,
        ...(scenario.check?.(instance, { all, skewMs }) ?? []),
      ];
      if (problem === undefined) continue;
      return { property: scenario.property, message: `s${instance.index}, variant ${instance.variant}: ${problem}` };
    }
  }
  return null;
}
