/** Runs a plan in virtual time. The same plan and version give the same trial. */
import { pick } from "../../../../src/simulator/cluster/plan/pick.ts";
import type { MemoryLibrary } from "../library.ts";
import { audit, auditRetention } from "./audit.ts";
import { BULK_CALLS } from "./bulk-calls.ts";
import { CALLS, retry } from "./calls.ts";
import { Fleet } from "./fleet.ts";
import { except, Operator, UNFINISHED } from "./operator.ts";
import { OPTIONS } from "./options.ts";
import { drawnFrom, MANY, type Plan, randomFor } from "./plan.ts";
import { checkCleanups, checkEffects, checkRepeats } from "./repeats.ts";
import { Trial } from "./trial.ts";

/** Longer than a short retention with its margin, and than two rounds of `keepLatest`. */
const BEYOND_RETENTION_MS = 200_000;
/** Tasks are stuck if their number has not changed for this long. */
const STUCK_MS = 150_000;
const MAX_TRIAL_MS = 3_600_000;
/** After these findings, the rest of a run would only wait. */
const FATAL = /a worker crashed|a task never ends/;

export async function runPlan(library: MemoryLibrary, plan: Plan): Promise<Trial> {
  const trial = new Trial(library, plan);
  let hasEnded = false;
  void operate(new Operator(trial, new Fleet(trial)))
    .catch(rejectionIn(trial))
    .finally(() => (hasEnded = true));
  if (
    !(await trial.world.timeline.run(
      MAX_TRIAL_MS,
      () => hasEnded || trial.findings.some(({ kind }) => FATAL.test(kind)),
    ))
  )
    trial.report("calls: a call did not return", String(trial.trace.findLast((line) => line.includes("CALL"))));
  for (const family of trial.families) checkRepeats(trial, family);
  return trial;
}

function rejectionIn(trial: Trial): (error: Error) => unknown {
  return (error) => trial.report(`calls: rejected with ${Object(error).code}`, String(error.stack));
}

async function operate(operator: Operator): Promise<void> {
  const { trial, fleet, client } = operator;
  fleet.start();
  if (trial.use("several workers")) fleet.start();
  for (const name of Object.keys(OPTIONS)) if (!name.startsWith("BatchOptions")) trial.use(name);
  await operator.submit({ isBroken: operator.random.bernoulli(0.5) });
  const hasChildren = async (): Promise<boolean> => (await operator.observer.types.child.count()) >= MANY;
  if (trial.has("many children") && (await operator.until(hasChildren, 20_000))) trial.use("many children");
  if (trial.has("many tasks") && (await operator.submitAll("flow", MANY, {}))) trial.use("many tasks");
  for (const [name, call] of drawnFrom(trial.plan, { ...CALLS, ...BULK_CALLS })) {
    operator.random = randomFor(trial.plan.seed, name);
    await client.sleep(operator.random.fraction() * pick(operator.random, [10, 500, 2_000]));
    trial.note(`CALL ${name}`);
    if (await call(operator).catch(rejectionIn(trial))) trial.use(name);
    if (operator.random.bernoulli(0.2)) await audit(operator);
  }
  // The calls may have ended every workflow early.
  operator.random = randomFor(trial.plan.seed, "ending");
  await operator.submit({ isBroken: true, options: operator.plainOptions() });
  await operator.submit({ options: operator.plainOptions() });
  await finishAll(operator);
  if (trial.use("time beyond retention")) {
    await client.sleep(BEYOND_RETENTION_MS);
    await auditRetention(operator);
  }
  for (let round = 0; round < 2; round++) {
    const failed = await operator.list({ state: "failed", step: "first" }, ["flow"]);
    trial.note(`CALL retry of ${failed.map(({ id }) => id).join(", ")}`);
    for (const task of failed) await retry(operator.handle(task), operator).catch(except("TASK_UNKNOWN", "QUEUE_FULL"));
    if (failed.length > 0) await finishAll(operator);
  }
  await checkEffects(operator);
}

/** Nothing is paused and every awaited message is sent, so no task has a reason to stay unfinished. */
async function finishAll(operator: Operator): Promise<void> {
  const { trial, observer, waiters } = operator;
  const count = async (): Promise<number> => {
    const lengths = await Promise.all(Object.values(observer.types).map((type) => type.length()));
    return lengths.reduce((sum, { blocked, waiting, running }) => sum + blocked + waiting + running, 0);
  };
  for (let before = -1; before !== (await count());) {
    before = await count();
    await operator.until(async () => (await count()) === 0, STUCK_MS);
  }
  const stuck = (await operator.list({ state: UNFINISHED })).map((task) => `${task.stage} ${JSON.stringify(task)}`);
  if (stuck.length > 0) trial.report("endings: a task never ends", stuck.slice(0, 5).join("; "));
  if (!(await operator.until(async () => waiters.size === 0, STUCK_MS)))
    trial.report("endings: a caller waits for a finished task", [...waiters].join("; "));
  await audit(operator);
  await checkCleanups(operator);
}
