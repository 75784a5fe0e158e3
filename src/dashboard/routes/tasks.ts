/** Defines the routes that list task types and tasks. */
import { listNames } from "../../client/kv/list-names.ts";
import { readAvailability } from "../../client/work/handlers/outages/registered-outages.ts";
import { type SettingsView, viewSettings } from "../../client/work/tasks/admin/listing/settings-view.ts";
import { STATE_OF } from "../../client/work/tasks/format/stage.ts";
import type { TaskPage, TaskPageEntry, TaskStage, TaskStages, TaskState } from "../../index.ts";
import { required } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { tasksToShow } from "../encryption.ts";
import { HttpError } from "../http.ts";
import { type Context, type Query, query } from "../route.ts";
import { type AsOf, revisionOfType } from "./as-shown.ts";
import { findByLabels, SEARCH_TYPES } from "./label-search.ts";
import { readPauseRevision, type ShownPause } from "./pauses.ts";
import { previewLine, truncate } from "./payload.ts";
import { type StepAttempts, stepAttempts } from "./step-attempts.ts";
import { FILTER_FIELDS, type FilterFields, filterOf, parseLabels } from "./task-filter.ts";
import { type Repairable, repairsOf } from "./task-repairs.ts";
import { backoffAttempts, type KeyPause, keyPause } from "./task-waiting.ts";
import {
  MAX_COUNT,
  mapBatched,
  NAME_FILTER,
  type NameFilter,
  PAGE_SIZE,
  pageByName,
  type Rows,
  type WorkerStatus,
  workerStatus,
} from "./work-lists.ts";

export interface TaskTypeRow extends WorkerStatus, ShownPause {
  readonly name: string;
  readonly counts: Record<TaskState, number>;
  /** The states that may have more tasks than were counted. */
  readonly lowerBounds: readonly TaskState[];
  readonly stages: TaskStages & { readonly lowerBounds: readonly TaskStage[] };
  /** The number of runnable tasks. */
  readonly backlog: number;
}

export interface TaskRow extends Omit<TaskPageEntry, "input">, StepAttempts, KeyPause {
  /** The start of the input, as one line of text. */
  readonly input: string | null;
}

interface TaskQuery extends FilterFields {
  readonly type?: string;
  /** A whole ID to find in all types. It can be combined only with `cursor`. */
  readonly id?: string;
  readonly cursor?: string;
}

export interface TaskRows extends Omit<TaskPage, "tasks" | "examined"> {
  readonly tasks: readonly (TaskRow & AsOf & Repairable)[];
}

/** The stages in which a task needs a worker. Blocked tasks count, because only a worker releases them. */
const NEEDS_WORKER: readonly TaskStage[] = ["ready", "blockedByKey", "blockedByDependencies"];
const NOT_DUE: readonly TaskStage[] = ["delayed", "backingOff", "suspended"];
/** How many tasks the page of one type reads to tell the stages of `NOT_DUE` apart. Lists of types read none. */
const MAX_EXAMINED = 1_000;
/** The cause of a failed step or child comes after their names. */
const MAX_REASON = 400;
/** A list reads the steps of a failed task only up to this size. */
const MAX_STEP_BYTES = 64 << 10;

export function taskRow({ input, reason, ...task }: TaskPageEntry): TaskRow {
  return {
    ...task,
    input: previewLine(input),
    ...(reason !== undefined && { reason: truncate(reason, MAX_REASON) }),
  };
}

async function rowsWithSteps(tasks: readonly TaskPageEntry[], context: Context): Promise<TaskRows["tasks"]> {
  if (tasks[0] === undefined) return [];
  const asOf = await revisionOfType(tasks[0].type, context);
  return await Promise.all(
    tasks.map(async (task) => ({
      ...taskRow(task),
      asOf,
      ...(await stepAttempts(task, task.waitingFor, context)),
      ...(await keyPause(task, context)),
      ...(await backoffAttempts(task, context)),
      ...(await repairsOf(task, context, MAX_STEP_BYTES)),
    })),
  );
}

export async function typeRow(name: string, context: Context, maxExamined = 0): Promise<TaskTypeRow> {
  const { q, call } = context;
  const type = q.tasks.type(name);
  const [found, pauseRevision, workers] = await Promise.all([
    type.boundedStages(MAX_COUNT, { ...call, maxExamined }),
    readPauseRevision(type.childType.typeContext.layout, context),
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
  const status = workerStatus(waiting, pauseRevision > 0, workers, context);
  return { name, counts, lowerBounds, stages, backlog: found.runnable.count, pauseRevision, ...status };
}

export const listTaskTypes: Query<NameFilter, Rows<TaskTypeRow>> = query(NAME_FILTER, async (filter, context) =>
  pageByName(await Array.fromAsync(context.q.tasks.types(context.call)), filter, (name) => typeRow(name, context)),
);

export interface TaskTypeDetails extends TaskTypeRow {
  readonly stored?: SettingsView;
}

export const getTaskType: Query<{ type: string; withSettings?: boolean }, TaskTypeDetails> = query(
  { type: required(is.text), withSettings: is.boolean },
  async ({ type, withSettings }, context) => {
    const row = await typeRow(type, context, MAX_EXAMINED);
    if (withSettings !== true) return row;
    return { ...row, stored: await viewSettings(context.q.tasks.type(type).childType.typeContext, context.call) };
  },
);

/** The cursor is the last type that was examined. */
async function findInTypes(id: string, after: string | undefined, context: Context): Promise<TaskRows> {
  const { q, call } = context;
  const types: string[] = [];
  for await (const name of listNames(q.store, "task", call, after)) if (types.push(name) > SEARCH_TYPES) break;
  const found = await mapBatched(types.slice(0, SEARCH_TYPES), async (type) => {
    // An ID sorts before all others that start with it.
    const { tasks } = await tasksToShow(context)
      .type(type)
      .page({ ...call, prefix: id, limit: 1, details: true });
    return tasks.filter((task) => task.id === id);
  });
  const cursor = types.length > SEARCH_TYPES ? (types.at(-2) ?? null) : null;
  return { tasks: await rowsWithSteps(found.flat(), context), cursor, sortedBy: "id" };
}

export const listTasks: Query<TaskQuery, TaskRows> = query(
  { ...FILTER_FIELDS, type: is.text, id: is.nonEmptyText, cursor: is.text },
  async (input, context) => {
    const { call } = context;
    const { type, id, cursor, ...fields } = input;
    const hasOnly = (field: string): boolean => Object.keys(input).every((name) => name === field || name === "cursor");
    if (id !== undefined && hasOnly("id")) return await findInTypes(id, cursor, context);
    if (fields.labels !== undefined && hasOnly("labels")) {
      const page = await findByLabels(parseLabels(fields.labels), cursor, context);
      return { ...page, tasks: await rowsWithSteps(page.tasks, context), sortedBy: "id" };
    }
    if (type === undefined || id !== undefined) {
      throw new HttpError(
        400,
        "INVALID_ARGUMENT",
        "listTasks: pass either type with any filters, or only id, or only labels",
      );
    }
    const { examined: _, ...page } = await tasksToShow(context)
      .type(type)
      .page({ ...filterOf(fields), ...call, cursor: cursor ?? null, limit: PAGE_SIZE, order: "newest", details: true });
    return { ...page, tasks: await rowsWithSteps(page.tasks, context) };
  },
);
