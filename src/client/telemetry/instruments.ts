/** The client's metrics, as OpenTelemetry names them. `quorate/monitoring` derives the Prometheus names. */

export type Attributes = Readonly<Record<string, string>>;

/** One value of a metric that is read during a collection. */
export type Sample = readonly [name: keyof typeof OBSERVED, attributes: Attributes, value: number];

/** The most task types, queues, schedules, entity types, sets of partitions or lock names that get their own series. */
export const MAX_NAMES = 100;

const BUCKETS: readonly number[] = [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300];
const TASK_BUCKETS = [...BUCKETS, 900, 3_600];

/** A histogram of seconds, unless it has a `unit`. */
export interface Timing {
  readonly name: string;
  readonly description: string;
  readonly buckets: readonly number[];
  readonly unit?: string;
}

export const LOCK_WAIT: Timing = {
  name: "quorate.lock.wait.duration",
  description: "Time until a lock was acquired or the call failed",
  buckets: BUCKETS,
};
export const CALL_TIME: Timing = {
  name: "quorate.partitions.call.duration",
  description: "Time of a call to a key's owner, with its waits and repetitions",
  buckets: BUCKETS,
};
export const OWNER_WAIT: Timing = {
  name: "quorate.partitions.call.wait.duration",
  description: "Time that a call waited for a partition without an owner",
  buckets: BUCKETS,
};
export const KEY_WAIT: Timing = {
  name: "quorate.partitions.run.wait.duration",
  description: "Time until a key's callback started or was refused",
  buckets: BUCKETS,
};
export const CALLBACK_TIME: Timing = {
  name: "quorate.partitions.run.duration",
  description: "Time of a key's callback",
  buckets: BUCKETS,
};
export const ENTITY_CALL_TIME: Timing = {
  name: "quorate.entity.call.duration",
  description: "Time of a call of an entity's method",
  buckets: BUCKETS,
};
export const ENTITY_WAIT: Timing = {
  name: "quorate.entity.wait.duration",
  description: "Time of a call in its key's queue, or of a pause of a key's calls",
  buckets: BUCKETS,
};
export const ENTITY_WRITE_CALLS: Timing = {
  name: "quorate.entity.write.calls",
  description: "Calls, messages and wake-ups that shared one write",
  buckets: [1, 2, 4, 8, 16, 32, 64, 128, 256],
  unit: "{call}",
};
export const ALARM_LATENESS: Timing = {
  name: "quorate.entity.alarm.lateness",
  description: "Time from becoming due until an alarm ran",
  buckets: TASK_BUCKETS,
};
export const QUEUE_TIME: Timing = {
  name: "quorate.task.queue.duration",
  description: "Time from becoming ready until the handler started",
  buckets: TASK_BUCKETS,
};
export const RUN_TIME: Timing = {
  name: "quorate.task.run.duration",
  description: "Time of one run of a handler",
  buckets: TASK_BUCKETS,
};

export const OBSERVED = {
  "quorate.queue.depth": { type: "gauge", unit: "{message}", description: "Messages or tasks, by state" },
  "quorate.queue.unreadable": {
    type: "gauge",
    unit: "{queue}",
    description: "Queues and task types that could not be read",
  },
  "quorate.task.ready": { type: "gauge", unit: "{task}", description: "Tasks that wait only for a worker" },
  "quorate.task.oldest_ready.age": { type: "gauge", unit: "s", description: "Wait of the oldest ready task" },
  "quorate.task.runnable": { type: "gauge", unit: "{task}", description: "Tasks that more workers would start now" },
  "quorate.task.oldest_runnable.age": { type: "gauge", unit: "s", description: "Wait of the oldest runnable task" },
  "quorate.task.runnable.inexact": { type: "gauge", unit: "", description: "1 if not all keys could be examined" },
  "quorate.task.oldest_running.age": { type: "gauge", unit: "s", description: "Time of the longest current run" },
  "quorate.task.unserved": { type: "gauge", unit: "{task}", description: "Tasks that need a worker, if there is none" },
  "quorate.schedule.overdue": { type: "gauge", unit: "s", description: "Wait of a due run for a scheduler" },
  "quorate.schedule.last_missed.age": { type: "gauge", unit: "s", description: "Time since a run was dropped" },
  "quorate.schedule.unreadable": { type: "gauge", unit: "", description: "1 if not all schedules could be read" },
  "quorate.entity.conflicts": { type: "counter", unit: "{write}", description: "Writes that another client overtook" },
  "quorate.entity.messages.failed": { type: "counter", unit: "{message}", description: "Messages whose method threw" },
  "quorate.entity.overdue": { type: "gauge", unit: "s", description: "Wait of an alarm or message for a worker" },
  "quorate.entity.retries": { type: "counter", unit: "{attempt}", description: "Failed runs that will be repeated" },
  "quorate.partitions.call.repetitions": {
    type: "counter",
    unit: "{attempt}",
    description: "Attempts of calls to a key's owner, after the first",
  },
  "quorate.partitions.failing": {
    type: "gauge",
    unit: "{partition}",
    description: "Partitions whose handler keeps failing",
  },
  "quorate.partitions.owned": { type: "gauge", unit: "{partition}", description: "Partitions that this process owns" },
  "quorate.partitions.run.oldest.age": {
    type: "gauge",
    unit: "s",
    description: "Time of the longest current callback in this process",
  },
  "quorate.partitions.run.waiting": {
    type: "gauge",
    unit: "{call}",
    description: "Calls that wait for their key in this process",
  },
  "quorate.partitions.unowned": { type: "gauge", unit: "{partition}", description: "Partitions without an owner" },
  "quorate.partitions.unreadable": { type: "gauge", unit: "", description: "1 if not all partitions could be read" },
  "quorate.task.paused": { type: "gauge", unit: "", description: "1 if the task type is paused" },
  "quorate.task.outcomes": { type: "counter", unit: "{outcome}", description: "Finished tasks and retried attempts" },
  "quorate.task.postponements": {
    type: "counter",
    unit: "{postponement}",
    description: "Times that a worker gave back a task that it could not run",
  },
  "quorate.task.workers.unavailable": {
    type: "gauge",
    unit: "{worker}",
    description: "Workers of this process that have stopped claiming because they cannot run tasks",
  },
  "quorate.step.failures": { type: "counter", unit: "{attempt}", description: "Failed attempts of steps" },
  "quorate.step.successes": {
    type: "counter",
    unit: "{attempt}",
    description: "Successful attempts of steps that have failed before in this process",
  },
  "quorate.sessions.lost": { type: "counter", unit: "{session}", description: "Sessions that expired or were revoked" },
} as const;
