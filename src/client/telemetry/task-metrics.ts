/** The series that a worker updates for each task. */
import { type TaskCounters, taskCounters } from "./counters.ts";
import { QUEUE_TIME, RUN_TIME } from "./instruments.ts";
import { TimingSeries } from "./meter.ts";

export interface TaskMetrics extends TaskCounters {
  readonly queueTime: TimingSeries;
  readonly runTime: TimingSeries;
}

export function taskMetrics(type: string): TaskMetrics {
  const { name, ...counters } = taskCounters(type);
  const attributes = { "quorate.task.type": name };
  return {
    ...counters,
    queueTime: new TimingSeries(QUEUE_TIME, attributes),
    runTime: new TimingSeries(RUN_TIME, attributes),
  };
}
