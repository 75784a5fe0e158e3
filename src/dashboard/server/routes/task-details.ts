/** Defines the routes that show one task: its data, steps, failed attempts and dependency graph. */

import {
  QuorateError,
  type TaskDetails,
  type TaskLog,
  type TaskReference,
  type TaskState,
  type TaskWait,
} from "../../../index.ts";
import { withoutUnreadable } from "../../../work/display.ts";
import {
  type Explanation,
  explainTask,
  heldBySentence,
  type Membership,
  type SentencePart,
  tasksToShow,
} from "../../../work/operations.ts";
import { AS_BUTTONS } from "../advice.ts";
import { type Context, type Query, query } from "../route.ts";
import { type Payload, previewJson } from "./payload.ts";
import { STEP_FILTER, type StepFilter, TASK, type TimelineView, timelineView } from "./task-steps.ts";

export interface TaskView
  extends Omit<TaskDetails<unknown>, "input" | "steps" | "pendingMessages">,
    Explanation,
    Membership,
    TimelineView {
  readonly waitingFor?: readonly TaskWait[];
  readonly attempts?: number;
  readonly reason?: string;
  readonly resultError?: string;
  readonly by?: "dependencies" | "limits";
  /** Words `heldBy`. */
  readonly hold: readonly SentencePart[];
  readonly input: Payload | null;
  readonly result: Payload | null;
  readonly progress: Payload | null;
}

export interface TaskNode extends TaskReference {
  /** "unknown": the task has expired, was not submitted yet, or the user may not read it. */
  readonly state: TaskState | "unknown";
  /** Its dependencies, as indexes into `nodes`. */
  readonly after: readonly number[];
}

export interface TaskGraph {
  /** The task itself, then its dependencies, nearest first. */
  readonly nodes: readonly TaskNode[];
  readonly truncated: boolean;
}

const MAX_NODES = 40;

function detailsOf({ type, id }: TaskReference, context: Context): Promise<TaskDetails<unknown>> {
  return tasksToShow(context)
    .type(type)
    .handle(id)
    .status({ ...context.call, details: true })
    .then(withoutUnreadable);
}

export const getTask: Query<TaskReference & StepFilter, TaskView> = query(
  { ...TASK, ...STEP_FILTER },
  async (task, context) => {
    const details = await detailsOf(task, context);
    return {
      ...details,
      ...(await explainTask(task, details, context, AS_BUTTONS)),
      ...timelineView(details, task),
      hold: heldBySentence(task.type, details),
      input: previewJson(details.input),
      result: "result" in details ? previewJson(details.result) : null,
      progress: "progress" in details ? previewJson(details.progress ?? undefined) : null,
    };
  },
);

export const getTaskLog: Query<TaskReference, TaskLog> = query(TASK, ({ type, id }, context) =>
  tasksToShow(context).type(type).handle(id).logs(context.call),
);

export const getTaskGraph: Query<TaskReference, TaskGraph> = query(TASK, async (root, context) => {
  const found = [root];
  const nodes: TaskNode[] = [];
  let truncated = false;
  // Breadth first: the loop also visits the tasks that it appends.
  for (const task of found) {
    const details = await detailsOf(task, context).catch((error: unknown) => {
      if (error instanceof QuorateError && ["TASK_UNKNOWN", "PERMISSION_DENIED"].includes(error.code)) return null;
      throw error;
    });
    const after = new Set<number>();
    for (const dependency of details?.after ?? []) {
      const index = found.findIndex(({ type, id }) => type === dependency.type && id === dependency.id);
      if (index >= 0) after.add(index);
      else if (found.length < MAX_NODES) after.add(found.push(dependency) - 1);
      else truncated = true;
    }
    nodes.push({ ...task, state: details?.state ?? "unknown", after: [...after] });
  }
  return { nodes, truncated };
});
