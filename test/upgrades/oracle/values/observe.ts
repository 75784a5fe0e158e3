/** Passes each sample over each route on one version, in virtual time, and records what each use then gives. */

import type { Version } from "../../deployments/version.ts";
import { importEntryPoint } from "../../releases.ts";
import type { Sample } from "./samples.ts";
import { isError, stateOf, type Use, usesOf } from "./uses.ts";

export const ARRIVAL = "arrival";
export const ARRIVES = "arrives";
export const ORIGINAL = "the original";
export const UNCHANGED = "is unchanged";
export const FAILS = "fails the task";

/** The outcome of each fact, by the sample and its route. */
export type Observations = Map<string, Map<string, string>>;

const thrownInStep = ({ task, value }) =>
  task.step("throw", () => Promise.reject(value), { attempts: 1 }).catch((error) => error);

/** Each returns the value as the handler gets it. */
const ROUTES = {
  "an input": ({ input }) => input.value,
  "a message": ({ task }) => task.receive("value"),
  "a step's result": ({ task, value }) => task.step("load", () => value),
  "a child's result": ({ task, child, input }) => task.call("load", child, input.trial),
  "a step's error": thrownInStep,
  "a step's error in a replay": async (context) => {
    const error = await thrownInStep(context);
    await context.task.sleep("replay", 1_000);
    return error;
  },
  "a child's error": ({ task, child, input }) => task.call("throw", child, input.trial).catch(({ cause }) => cause),
};

export interface Passage {
  readonly sample: Sample;
  readonly route: string;
  readonly uses: ReadonlyMap<string, Use>;
}

/** One task, which applies `pending` in order until one of them ends its run. */
interface Trial {
  readonly route: string;
  readonly value: unknown;
  readonly pending: readonly (readonly [string, Use])[];
  readonly outcomes: string[];
}

/** A stack trace counts toward the limits of a stored error, and its length depends on the caller and on its path. */
async function create(sample: Sample): Promise<unknown> {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  try {
    return await sample.make();
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

/** Returns each sample with each of its routes. */
export async function passagesOf(samples: readonly Sample[]): Promise<Passage[]> {
  const passages: Passage[] = [];
  for (const sample of samples) {
    const original = await create(sample);
    const uses = usesOf(original, sample.uses);
    for (const route of Object.keys(ROUTES)) {
      if (isError(original) || !route.includes("error")) passages.push({ sample, route, uses });
    }
  }
  return passages;
}

export async function observe({ checkout }: Version, passages: readonly Passage[]): Promise<Observations> {
  const { testCluster } = await importEntryPoint(checkout, "./testing");
  // The libraries do real IO, so they create their values before virtual time begins.
  const values = new Map();
  for (const passage of passages) values.set(passage, await create(passage.sample));
  await using cluster = await testCluster({ members: 1, clock: "manual", virtualDate: false });
  const observations: Observations = new Map();
  const groups = [...Map.groupBy(passages, ({ sample }) => sample.classes)];
  const runs = groups.map(async ([classes, group], at) => {
    const q = await cluster.connect(classes && { classes }).catch((error) => {
      // A commit before 0.12.
      if (!error.message.includes('unknown option "classes"')) throw error;
    });
    if (q === undefined) return;
    const run = startWorkers(q, `values-${at}`);
    const observing = group.map(async (passage) => {
      const facts = new Map<string, string>();
      observations.set(`${passage.sample.name} as ${passage.route}`, facts);
      await observePassage(run, passage, values.get(passage), facts);
    });
    await Promise.all(observing);
  });
  await cluster.play(Promise.all(runs));
  return observations;
}

/** Reading a lost part fails the task, so the uses after such a one continue in a new task. */
async function observePassage(
  run,
  { route, uses }: Passage,
  value: unknown,
  facts: Map<string, string>,
): Promise<void> {
  const before = stateOf(value);
  for (let pending = [...uses]; pending.length > 0;) {
    const trial: Trial = { route, value, pending, outcomes: [] };
    const end = await run(trial);
    const { outcomes } = trial;
    facts.set(ARRIVAL, outcomes.length === 0 ? end : ARRIVES);
    if (outcomes.length === 0) break;
    if ((end === FAILS) !== (outcomes.at(-1) === FAILS))
      throw new Error(`${route}: the task ${end}, but its last use gave ${outcomes.at(-1)}`);
    for (const [at, outcome] of outcomes.entries()) facts.set(pending[at][0], outcome);
    pending = pending.slice(outcomes.length);
  }
  facts.set(ORIGINAL, stateOf(value) === before ? UNCHANGED : "has changed");
}

/** Returns a function that runs a trial, and says how its task has ended. */
function startWorkers(q, name: string): (trial: Trial) => Promise<string> {
  const trials: Trial[] = [];
  const produce = (at) => (trials[at].route.includes("error") ? Promise.reject(trials[at].value) : trials[at].value);
  const child = q.tasks.define(`${name}-child`, produce, { attempts: 1 });
  const handler = async (input, task) => {
    const { route, value, pending, outcomes } = trials[input.trial];
    const arrived = await ROUTES[route]({ task, child, input, value });
    for (const [, use] of pending) {
      const outcome = use(arrived);
      outcomes.push(task.signal.aborted ? FAILS : outcome);
      if (task.signal.aborted) return;
    }
  };
  const parent = q.tasks.define(name, handler, { attempts: 1 });
  for (const type of [child, parent]) type.start({ concurrency: 256 }).on("failed", () => undefined);
  return async (trial) => {
    const { route, value } = trial;
    try {
      const task = await parent.submit({ trial: trials.push(trial) - 1, ...(route === "an input" && { value }) });
      if (route === "a message") await task.send("value", value);
      await task.result();
      return "is done";
    } catch (error) {
      return error.code === "TASK_FAILED" ? FAILS : `is refused with ${error.code}`;
    }
  };
}
