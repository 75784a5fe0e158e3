/** The series that a worker updates for each task. */
import { type Outcomes, outcomeCounters } from "./counters.ts";
import { QUEUE_TIME, RUN_TIME } from "./instruments.ts";
import { TimingSeries } from "./meter.ts";

export interface TaskMetrics {
  readonly outcomes: Outcomes;
  readonly queueTime: TimingSeries;
  readonly runTime: TimingSeries;
}

export function taskMetrics(type: string): TaskMetrics {
  const { name, outcomes } = outcomeCounters(type);
  const attributes = { "quorate.task.type": name };
  return {
    outcomes,
    queueTime: new TimingSeries(QUEUE_TIME, attributes),
    runTime: new TimingSeries(RUN_TIME, attributes),
  };
}
