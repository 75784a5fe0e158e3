/** Defines the routes that list task types and tasks, pause and resume types, and retry, remove or cancel tasks. */
import { STATE_OF } from "../../client/work/tasks/state/stage.ts";
import type { TaskPage, TaskPageEntry, TaskStage, TaskStages, TaskState } from "../../index.ts";
import { required } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { type Action, action, type Context, type Query, query } from "../route.ts";
import { previewLine, truncate } from "./payload.ts";
import {
  MAX_COUNT,
  NAME_FILTER,
  type NameFilter,
  PAGE_SIZE,
  pageByName,
  type Rows,
  type WorkerStatus,
  workerStatus,
} from "./work-lists.ts";

export interface TaskTypeRow extends WorkerStatus {
  readonly name: string;
  readonly counts: Record<TaskState, number>;
  /** The states that may have more tasks than were counted. */
  readonly lowerBounds: readonly TaskState[];
  readonly stages: TaskStages & { readonly lowerBounds: readonly TaskStage[] };
  /** The number of tasks in the stages of `BACKLOG`. */
  readonly backlog: number;
}

export interface TaskRow extends Omit<TaskPageEntry, "input"> {
  /** The start of the input, as one line of text. */
  readonly input: string | null;
}

export interface TaskRows extends Omit<TaskPage, "tasks"> {
  readonly tasks: readonly TaskRow[];
}

/** The stages in which a task needs a worker. Blocked tasks count, because only a worker releases them. */
export const BACKLOG: readonly TaskStage[] = ["ready", "blockedByKey", "blockedByDependencies"];
const NOT_DUE: readonly TaskStage[] = ["delayed", "backingOff", "suspended"];
/** How many tasks the page of one type reads to tell the stages of `NOT_DUE` apart. Lists of types read none. */
const MAX_EXAMINED = 1_000;

export function taskRow({ input, reason, stage, ...task }: TaskPageEntry): TaskRow {
  return {
    ...task,
    ...(stage && { stage }),
    input: previewLine(input),
    ...(reason !== undefined && { reason: truncate(reason) }),
  };
}

export async function typeRow(name: string, { q, call }: Context, maxExamined = 0): Promise<TaskTypeRow> {
  const type = q.tasks.type(name);
  const [found, paused, workers] = await Promise.all([
    type.boundedStages(MAX_COUNT, { ...call, maxExamined }),
    type.isPaused(call),
    type.workerCount(call),
  ]);
  const counts = { blocked: 0, waiting: found.unexamined, running: 0, done: 0, failed: 0, cancelled: 0 };
  for (const [stage, count] of Object.entries(found.counts)) counts[STATE_OF[stage as TaskStage]] += count;
  const bounded = found.lowerBounds.flatMap((stage) => (stage === "unexamined" ? NOT_DUE : [stage]));
  const lowerBounds = (Object.keys(counts) as TaskState[]).filter((state) =>
    bounded.some((stage) => STATE_OF[stage] === state),
  );
  const stages = { ...found, lowerBounds: [...new Set([...bounded, ...(found.unexamined > 0 ? NOT_DUE : [])])] };
  const backlog = BACKLOG.reduce((sum, stage) => sum + found.counts[stage], 0);
  return { name, counts, lowerBounds, stages, backlog, ...workerStatus(backlog, paused, workers) };
}

export const listTaskTypes: Query<NameFilter, Rows<TaskTypeRow>> = query(NAME_FILTER, async (filter, context) =>
  pageByName(await Array.fromAsync(context.q.tasks.types(context.call)), filter, (name) => typeRow(name, context)),
);

export const getTaskType: Query<{ type: string }, TaskTypeRow> = query(
  { type: required(is.text) },
  ({ type }, context) => typeRow(type, context, MAX_EXAMINED),
);

export const listTasks: Query<
  { type: string; state?: TaskState; stage?: TaskStage; prefix?: string; cursor?: string },
  TaskRows
> = query(
  { type: required(is.text), state: is.text, stage: is.text, prefix: is.text, cursor: is.text },
  async ({ type, ...filter }, { q, call }) => {
    const page = await q.tasks
      .type(type)
      .page({ ...filter, ...call, limit: PAGE_SIZE, order: "newest", details: true });
    return { ...page, tasks: page.tasks.map(taskRow) };
  },
);

export const setTaskTypePaused: Action<{ type: string; paused: boolean }, null> = action(
  { type: required(is.text), paused: required(is.exactBoolean) },
  async ({ type, paused }, { q, call }) => {
    await (paused ? q.tasks.type(type).pause(call) : q.tasks.type(type).resume(call));
    return null;
  },
);

/** Returns false if the task's state does not allow the operation. */
export const changeTask: Action<{ type: string; id: string; operation: "retry" | "remove" | "cancel" }, boolean> =
  action(
    { type: required(is.text), id: required(is.text), operation: required(is.oneOf("retry", "remove", "cancel")) },
    ({ type, id, operation }, { q, call }) => q.tasks.type(type).handle(id)[operation](call),
  );

export const retryFailedTasks: Action<{ type: string; prefix?: string }, number> = action(
  { type: required(is.text), prefix: is.text },
  ({ type, ...filter }, { q, call }) => q.tasks.type(type).retryFailed({ ...filter, ...call }),
);

export const removeFailedTasks: Action<{ type: string; prefix?: string }, number> = action(
  { type: required(is.text), prefix: is.text },
  ({ type, ...filter }, { q, call }) => q.tasks.type(type).removeFailed({ ...filter, ...call }),
);
