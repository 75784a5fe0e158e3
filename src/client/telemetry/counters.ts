/**
 * The counters of this process. They are plain numbers that a collection reads, so counting costs no call into an SDK.
 * Each is reported from zero, because Prometheus sees no increase in the first sample of a series.
 */
import { OTHER } from "./attributes.ts";
import { MAX_NAMES, type Sample } from "./instruments.ts";
import { StepCounters } from "./step-counters.ts";

export interface TaskCounters {
  readonly outcomes: Record<"done" | "failed" | "cancelled" | "retried", number>;
  /** By error code. These need not start at zero, because a task that waits is counted again and again. */
  readonly postponements: Map<string, number>;
  /** The workers that are in an outage now, by error code. A code stays at zero afterwards. */
  readonly unavailableWorkers: Map<string, number>;
  readonly steps: StepCounters;
}

/** Why an attempt of `partitions.call()` had no result. After the first two, nothing has run. */
export type RepetitionReason = "not_owner" | "unreachable" | "replaced" | "error";

export interface PartitionCounters {
  /** The name under which the set of partitions is reported. */
  readonly name: string;
  readonly repetitions: Record<RepetitionReason, number>;
}

/** The last part of the name of an entity type's task type. */
export type EntityWork = "alarms" | "sends";

export interface EntityCounters {
  /** The name under which the type is reported. */
  readonly name: string;
  conflicts: number;
  failedMessages: number;
  readonly retries: Record<EntityWork, number>;
}

const countersByEntity = new Map<string, EntityCounters>();
const countersByPartitions = new Map<string, PartitionCounters>();
const countersByType = new Map<string, TaskCounters>();
const lostByBackend = new Map<string, number>();

/** Returns the counters of a task type, and the name under which they are reported. */
export function taskCounters(type: string): TaskCounters & { readonly name: string } {
  const name = countersByType.has(type) || countersByType.size < MAX_NAMES ? type : OTHER;
  const counters = countersByType.get(name) ?? {
    outcomes: { done: 0, failed: 0, cancelled: 0, retried: 0 },
    postponements: new Map(),
    unavailableWorkers: new Map(),
    steps: new StepCounters(),
  };
  countersByType.set(name, counters);
  return { name, ...counters };
}

export function partitionCounters(partitions: string): PartitionCounters {
  const name = countersByPartitions.has(partitions) || countersByPartitions.size < MAX_NAMES ? partitions : OTHER;
  const counters = countersByPartitions.get(name) ?? {
    name,
    repetitions: { not_owner: 0, unreachable: 0, replaced: 0, error: 0 },
  };
  countersByPartitions.set(name, counters);
  return counters;
}

export function entityCounters(type: string): EntityCounters {
  const name = countersByEntity.has(type) || countersByEntity.size < MAX_NAMES ? type : OTHER;
  const counters = countersByEntity.get(name) ?? {
    name,
    conflicts: 0,
    failedMessages: 0,
    retries: { alarms: 0, sends: 0 },
  };
  countersByEntity.set(name, counters);
  return counters;
}

/** Adds the waits of entities' task types, whose label lets the alerts on tasks leave those types out. */
export function* readEntities(gauges: readonly Sample[]): Generator<Sample> {
  const ages = gauges.filter(([metric]) => metric === "quorate.task.oldest_runnable.age");
  for (const { name, conflicts, failedMessages, retries } of countersByEntity.values()) {
    const type = { "quorate.entity.type": name };
    yield ["quorate.entity.conflicts", type, conflicts];
    yield ["quorate.entity.messages.failed", type, failedMessages];
    for (const [work, count] of Object.entries(retries)) {
      const attributes = { ...type, "quorate.entity.work": work };
      yield ["quorate.entity.retries", attributes, count];
      const age = ages.find(([, task]) => task["quorate.task.type"] === `${name}/${work}`);
      if (age !== undefined) yield ["quorate.entity.overdue", { ...attributes, ...age[1] }, age[2]];
    }
  }
}

export function addLostSessions(backend: string, count: number): void {
  lostByBackend.set(backend, (lostByBackend.get(backend) ?? 0) + count);
}

export function* readCounters(): Generator<Sample> {
  for (const [type, { outcomes, postponements, unavailableWorkers, steps }] of countersByType) {
    for (const [outcome, count] of Object.entries(outcomes))
      yield ["quorate.task.outcomes", { "quorate.task.type": type, "quorate.task.outcome": outcome }, count];
    for (const [code, count] of postponements)
      yield ["quorate.task.postponements", { "quorate.task.type": type, "quorate.task.reason": code }, count];
    for (const [code, count] of unavailableWorkers)
      yield ["quorate.task.workers.unavailable", { "quorate.task.type": type, "quorate.task.reason": code }, count];
    yield* steps.samples(type);
  }
  for (const { name, repetitions } of countersByPartitions.values()) {
    for (const [reason, count] of Object.entries(repetitions)) {
      const attributes = { "quorate.partitions.name": name, "quorate.partitions.reason": reason };
      yield ["quorate.partitions.call.repetitions", attributes, count];
    }
  }
  for (const [backend, count] of lostByBackend) yield ["quorate.sessions.lost", { "quorate.backend": backend }, count];
}
