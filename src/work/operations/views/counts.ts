/** Sums up one task type or queue: its counts, its pause and its workers. */

import { readAvailability } from "../../handlers/outages/registered-outages.ts";
import type { QueueLength } from "../../queue/queue.ts";
import type { TaskStages } from "../../tasks/admin/listing/counts.ts";
import { STATE_OF, type TaskStage, type TaskState } from "../../tasks/format/stage.ts";
import type { Operator } from "../operator.ts";
import { pauseRevisionOf } from "../revisions.ts";
import { MAX_COUNT } from "./names.ts";
import { type WorkerStatus, workerStatus } from "./workers.ts";

interface Status extends WorkerStatus {
  /** The revision of the latest `pause()`, or 0 if it is not paused. */
  readonly pauseRevision: number;
}

export interface QueueRow extends QueueLength, Status {
  readonly name: string;
  /** Unacknowledged messages, including delayed ones and those that consumers hold. */
  readonly depth: number;
  /** The fields whose true values may be higher. */
  readonly lowerBounds: readonly ("depth" | "ready" | "grouped" | "delayed")[];
}

export async function queueRow(name: string, operator: Operator): Promise<QueueRow> {
  const { q, call } = operator;
  const queue = q.queue(name);
  const [length, pauseRevision, workers] = await Promise.all([
    queue.boundedLength(MAX_COUNT, call),
    pauseRevisionOf("queue", name, operator),
    readAvailability({ store: q.store, layout: queue.layout }, call),
  ]);
  const { ready, grouped, delayed, held } = length;
  const depth = ready + grouped + delayed;
  const bounded = (["ready", "grouped", "delayed"] as const).filter((field) => length[field] === MAX_COUNT);
  const lowerBounds = bounded.length === 0 ? [] : (["depth", ...bounded] as const);
  const status = workerStatus(depth - held, pauseRevision > 0, workers, operator);
  return { ...length, grouped, name, depth, lowerBounds, pauseRevision, ...status };
}

export interface TaskTypeRow extends Status {
  readonly name: string;
  readonly counts: Record<TaskState, number>;
  /** The states that may have more tasks than were counted. */
  readonly lowerBounds: readonly TaskState[];
  readonly stages: TaskStages & { readonly lowerBounds: readonly TaskStage[] };
  /** The number of runnable tasks. */
  readonly backlog: number;
}

/** The stages in which a task needs a worker. Blocked tasks count, because only a worker releases them. */
const NEEDS_WORKER: readonly TaskStage[] = ["ready", "blockedByKey", "blockedByDependencies"];
const NOT_DUE: readonly TaskStage[] = ["delayed", "backingOff", "suspended"];

/** @param maxExamined how many tasks it may read to tell the stages of those that are not due apart */
export async function typeRow(name: string, operator: Operator, maxExamined = 0): Promise<TaskTypeRow> {
  const { q, call } = operator;
  const type = q.tasks.type(name);
  const [found, pauseRevision, workers] = await Promise.all([
    type.boundedStages(MAX_COUNT, { ...call, maxExamined }),
    pauseRevisionOf("task", name, operator),
    readAvailability(type.childType.typeContext, call),
  ]);
  const counts = { blocked: 0, waiting: found.unexamined, running: 0, done: 0, failed: 0, cancelled: 0 };
  for (const [stage, count] of Object.entries(found.counts)) counts[STATE_OF[stage as TaskStage]] += count;
  const bounded = found.lowerBounds.flatMap((stage) => (stage === "unexamined" ? NOT_DUE : [stage]));
  const lowerBounds = (Object.keys(counts) as TaskState[]).filter((state) =>
    bounded.some((stage) => STATE_OF[stage] === state),
  );
  const stages = { ...found, lowerBounds: [...new Set([...bounded, ...(found.unexamined > 0 ? NOT_DUE : [])])] };
  const waiting = NEEDS_WORKER.reduce((sum, stage) => sum + found.counts[stage], 0);
  const status = workerStatus(waiting, pauseRevision > 0, workers, operator);
  return { name, counts, lowerBounds, stages, backlog: found.runnable.count, pauseRevision, ...status };
}
