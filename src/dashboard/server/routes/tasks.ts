/** Defines the routes that list task types and tasks. */

import type { TaskPage, TaskPageEntry } from "../../../index.ts";
import { required } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import {
  type Explanation,
  explainTasks,
  findById,
  findByLabels,
  readTypeSettings,
  type SettingsView,
  type TaskTypeRow,
  tasksToShow,
  typeRow,
} from "../../../work/operations.ts";
import { AS_BUTTONS } from "../advice.ts";
import { HttpError } from "../http.ts";
import { type Context, type Query, query } from "../route.ts";
import { previewLine, truncate } from "./payload.ts";
import { FILTER_FIELDS, type FilterFields, filterOf, parseLabels } from "./task-filter.ts";
import { NAME_FILTER, type NameFilter, PAGE_SIZE, pageByName, type Rows } from "./work-lists.ts";

export type { TaskTypeRow };

export interface TaskRow extends Omit<TaskPageEntry, "input">, Pick<Explanation, "failingStep" | "pausedUntil"> {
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
  readonly tasks: readonly (TaskRow & Explanation)[];
}

/** How many tasks the page of one type reads to tell delayed, backing-off and suspended ones apart. Lists of types read none. */
const MAX_EXAMINED = 1_000;
/** The cause of a failed step or child comes after their names. */
const MAX_REASON = 400;

export function taskRow({ input, reason, ...task }: TaskPageEntry): TaskRow {
  return {
    ...task,
    input: previewLine(input),
    ...(reason !== undefined && { reason: truncate(reason, MAX_REASON) }),
  };
}

export async function rowsWithSteps(tasks: readonly TaskPageEntry[], context: Context): Promise<TaskRows["tasks"]> {
  return (await explainTasks(tasks, context, AS_BUTTONS)).map((task) => ({ ...task, ...taskRow(task) }));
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
    return { ...row, stored: await readTypeSettings(type, context) };
  },
);

export const listTasks: Query<TaskQuery, TaskRows> = query(
  { ...FILTER_FIELDS, type: is.text, id: is.nonEmptyText, cursor: is.text },
  async (input, context) => {
    const { call } = context;
    const { type, id, cursor, ...fields } = input;
    const hasOnly = (field: string): boolean => Object.keys(input).every((name) => name === field || name === "cursor");
    if (id !== undefined && hasOnly("id")) {
      const page = await findById(id, cursor, context);
      return { ...page, tasks: await rowsWithSteps(page.tasks, context), sortedBy: "id" };
    }
    if (fields.labels !== undefined && hasOnly("labels")) {
      const page = await findByLabels(parseLabels(fields.labels), cursor, PAGE_SIZE, context);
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
