/** The optional histogram of steps. Names are unbounded, so only the first ones of each type get their own series. */
import { OTHER, withoutIds } from "../../client/telemetry/attributes.ts";
import { taskCounters } from "../../client/telemetry/counters.ts";
import { RUN_TIME, type Timing } from "../../client/telemetry/instruments.ts";
import { timingSink } from "./exposition.ts";

const MAX_STEPS = 20;
export const STEP_TIME: Timing = {
  name: "quorate.step.duration",
  description: "Time of one attempt of a step's function",
  buckets: RUN_TIME.buckets,
};

/** By type and step. */
const series = new Map<string, Map<string, (seconds: number) => void>>();

export function recordStepDuration(taskType: string, step: string, ms: number): void {
  const type = series.has(taskType) ? taskType : taskCounters(taskType).name;
  const steps = series.getOrInsertComputed(type, () => new Map());
  const name = withoutIds(step);
  const record = steps.getOrInsertComputed(steps.has(name) || steps.size < MAX_STEPS ? name : OTHER, (label) =>
    timingSink(STEP_TIME, { "quorate.task.type": type, "quorate.step.name": label }),
  );
  record(ms / 1_000);
}
