/** Defines the routes that find the tasks which an action affects, and those of an incident. */

import type { TaskReference } from "../../../index.ts";
import { nested, required, STRICT } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import {
  type Affected,
  affectedBy,
  type Checkpoints,
  type EndingAction,
  type IncidentTasks,
  type ListedIncident,
  listIncidentTasks,
  readCheckpoints,
} from "../../../work/operations.ts";
import { type Query, query } from "../route.ts";
import { STEP, type StepReference, TASK } from "./task-steps.ts";
import { rowsWithSteps, type TaskRows } from "./tasks.ts";

export const getAffectedTasks: Query<{ operation: EndingAction; tasks: readonly TaskReference[] }, Affected> = query(
  {
    operation: required(is.oneOf("cancel", "cancelDescendants", "remove")),
    tasks: required(is.arrayOf(nested<TaskReference>({ ...TASK, [STRICT]: true }))),
  },
  ({ operation, tasks }, context) => affectedBy(operation, tasks, context),
);

export const getCheckpoints: Query<TaskReference, Checkpoints> = query(TASK, (task, context) =>
  readCheckpoints(task, undefined, context),
);

export const getCheckpointsFrom: Query<StepReference, Checkpoints> = query(STEP, ({ type, id, ...from }, context) =>
  readCheckpoints({ type, id }, from, context),
);

export const getIncidentTasks: Query<
  { type: string; kind: ListedIncident; cursor?: string },
  Omit<IncidentTasks, "tasks"> & Pick<TaskRows, "tasks">
> = query(
  { type: required(is.text), kind: required(is.oneOf("postponed", "failedCleanup")), cursor: is.text },
  async ({ type, kind, cursor }, context) => {
    const page = await listIncidentTasks(type, kind, cursor, context);
    return { ...page, tasks: await rowsWithSteps(page.tasks, context) };
  },
);
