/** Compares a workflow's run without a crash with one run for each point at which its worker can crash. */

import { isDeepStrictEqual } from "node:util";
import { checkOptions, type Spec, STRICT } from "../../shared/arguments/check.ts";
import { classesOption } from "../../shared/arguments/classes.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { TaskMessages } from "../../work/tasks/format/task/message-types.ts";
import { hooksOption } from "../../work/tasks/run/hooks.ts";
import { testCluster } from "../test-cluster.ts";
import { VirtualDate } from "../virtual-date.ts";
import { checkDeploys } from "./deploys.ts";
import { ENTITY_REMEDY } from "./entity-calls.ts";
import { findLostState } from "./lost-state.ts";
import { unreliableSteps } from "./pins.ts";
import { type Plan, Trace } from "./trace.ts";
import type { DefineWorkflow, RepeatedEffect, WorkflowCheckOptions, WorkflowReport } from "./types.ts";
import { excerpt, show } from "./values.ts";
import { differs, requireEnd } from "./verdicts.ts";
import { type Ending, type Run, WorkflowRun } from "./workflow-run.ts";

const CHECK: Spec<WorkflowCheckOptions<unknown, unknown>> = {
  input: is.anything,
  drive: is.callback,
  classes: classesOption,
  hooks: hooksOption,
  beforeRun: is.callback,
  maxSteps: is.integer(1, 10_000),
  timeoutMs: is.positiveDuration,
  deploy: is.callback,
  strict: is.boolean,
  virtualDate: is.boolean,
  [STRICT]: true,
};

const REMEDY =
  "Move the time, random numbers and mutable state into the results of steps, list your error classes in the type's `errors`, and make each step idempotent.";

const LOCK_REMEDY =
  "Acquire and release it inside one step, or use perKey: { concurrency: 1, holdWhileWaiting: true }.";

/**
 * Runs a workflow in virtual time, first without a crash, and then with its worker killed before each step, after each
 * step's function and before each handler ends. Every run must have the same outcome and the same steps. Further runs
 * look for values that a replay loses, and test the version in `deploy`.
 *
 * Steps may return random values, because the handler always gets the first run's results. A changed value is reported
 * only if 20 more runs confirm it. A fake service may fail in a step's first attempts, but another error after a crash
 * is a real failure. A crash takes about two virtual seconds. It is reported if it changes the winner of a race, or
 * runs both branches of a patch. Long waits cost no time, but leases and `keepMs` do not expire in them.
 *
 * @throws QuorateError `WORKFLOW_DIFFERS` for the first crash that changes them; `TIMEOUT` if the first run does not end
 * @example
 * ```ts
 * const { outcome, repeated } = await checkWorkflow((q) => q.tasks.define("order", fulfil), {
 *   input: "book",
 *   drive: (handle) => handle.send("approval", true),
 * });
 * ```
 */
export async function checkWorkflow<In, Out, Messages extends TaskMessages = TaskMessages>(
  define: DefineWorkflow<In, Out, Messages>,
  options: NoInfer<WorkflowCheckOptions<In, Out, Messages>>,
): Promise<WorkflowReport<Out>> {
  is.callback(define, "checkWorkflow", "define");
  options = checkOptions("checkWorkflow", options, CHECK);
  const { input, drive = () => undefined, beforeRun = () => undefined, maxSteps = 200, timeoutMs = 60_000 } = options;
  const { deploy, strict = true, virtualDate = true, classes = {}, hooks = {} } = options;
  const settings = { define, deploy: deploy ?? define, input, drive, maxSteps, timeoutMs, classes, hooks };
  const startDate = new Date();
  const run = async (plan: Plan): Promise<Run<Out>> => {
    await beforeRun();
    using trace = new Trace(plan, maxSteps);
    await using cluster = await testCluster({
      members: 1,
      clock: "manual",
      startDate,
      virtualDate: false,
      seed: plan.seed ?? (plan.isVaried ? 0 : 1),
    });
    const epochMs = startDate.getTime() - Math.floor(cluster.now);
    using date = new VirtualDate(() => epochMs + trace.elapsedMs);
    const simulate = (): Promise<Ending<Out>> =>
      new WorkflowRun(cluster, trace, settings, virtualDate ? date : null).run();
    return { trace, ...(await (virtualDate ? date.run(simulate) : simulate())) };
  };

  const first = await run({ crash: null });
  const { executions: pinned, points, steps } = first.trace;
  const outcome = requireEnd(first, "the workflow");
  // The second run shows which steps throw for other reasons than a crash, such as a fake that was not reset.
  const second = await run({ crash: null, pinned });
  const unreliable = unreliableSteps([pinned, second.trace.executions]);
  const repeated = [...first.trace.repeated];
  const [crashes, notes]: [string[], string[]] = [[], []];
  if (first.retryRefusal !== undefined) notes.push(`a plain retry() would be refused: ${first.retryRefusal}`);
  const { sharedLock } = first.trace;
  if (sharedLock !== undefined) {
    const problem = `${sharedLock}, but a crash or a drain between them lets another holder in`;
    if (strict) throw differs("beside other tasks", problem, LOCK_REMEDY);
    notes.push(problem);
  }
  const crashed: Run[] = [];
  for (const crash of [null, ...points]) {
    const other = crash === null ? second : await run({ crash, pinned, unreliable });
    repeated.push(...other.trace.repeated);
    if (crash !== null && other.trace.points.has(crash)) crashes.push(crash);
    else if (crash !== null) notes.push(`the run for a crash ${crash} did not reach that point`);
    if (other.exhausted !== undefined) {
      notes.push(
        `a crash ${crash} fails a task of ${JSON.stringify(other.exhausted)}, because it uses the last attempt; raise \`attempts\` to survive it`,
      );
      continue;
    }
    const changedTwice = other.trace.entityCalls.repeated;
    if (changedTwice !== undefined && strict) throw differs(`with a crash ${crash}`, changedTwice, ENTITY_REMEDY);
    if (changedTwice !== undefined && !notes.includes(changedTwice)) notes.push(changedTwice);
    const difference = differenceOf(first, other);
    if (difference === null && crash !== null) crashed.push(other);
    if (difference === null) continue;
    // Parallel branches that share a name can get each other's pinned results.
    if (first.trace.hasRepeatedNames && differenceOf(first, await run({ crash })) === null) continue;
    const twice = distinct(other.trace.repeated).map(({ name, kind }) => `${JSON.stringify(name)} (${kind})`);
    const when = crashes.at(-1) === crash ? `with a crash ${crash}` : "even without a crash";
    throw differs(when, difference, `Ran twice: ${twice.join(", ") || "nothing"}.\n${REMEDY}`);
  }
  const agrees = (other: Run): boolean => differenceOf<unknown>(first, other) === null;
  const omitted = await findLostState(run, { first, second, crashed, strict, agrees });
  if (strict) notes.push(...omitted);
  const report = { outcome, steps: [...steps], crashes, repeated: distinct(repeated), notes };
  return deploy === undefined ? report : { ...report, deploys: await checkDeploys(run, first, second, notes) };
}

/** Ignores the order of steps, which are matched by name, and which parallel branches reach in any order. */
function differenceOf<Out>(first: Run<Out>, other: Run<Out>): string | null {
  const added = [...other.trace.steps].find((step) => !first.trace.steps.has(step));
  const missing = [...first.trace.steps].find((step) => !other.trace.steps.has(step));
  const [expected, actual] = [first, other].map(({ outcome }) => excerpt(show(outcome)));
  const differences = [
    added && `it reached ${added}, which the first run did not`,
    missing && `it did not reach ${missing}`,
    other.trace.changedEffect,
    !isDeepStrictEqual(first.outcome, other.outcome) && `its outcome was ${actual} instead of ${expected}`,
  ];
  return differences.filter(Boolean).join("; ") || null;
}

function distinct(effects: readonly RepeatedEffect[]): RepeatedEffect[] {
  return effects.filter(
    (one, at) => at === effects.findIndex(({ name, kind }) => name === one.name && kind === one.kind),
  );
}
