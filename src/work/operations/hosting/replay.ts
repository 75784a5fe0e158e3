/** Replays the stored histories of a type's tasks against its handler, to check a deploy. */

import { OperationContext } from "../../../client/context/operation-context.ts";
import type { TaskType } from "../../tasks/task-type.ts";
import { TaskDefinition } from "../../tasks/tasks.ts";
import { exportTask, idsWithSteps } from "../../tasks/worker/replay/export-history.ts";
import type { TaskHistory } from "../../tasks/worker/replay/history-format.ts";
import { type ReplaySettings, replayHistory } from "../../tasks/worker/replay/replay-history.ts";
import type { Workflow } from "../../tasks/worker/replay/replayed-task.ts";
import type { ReplayReport } from "../../tasks/worker/replay/report.ts";
import type { DefinedType } from "./define-type.ts";

export { checkHistory, type TaskHistory } from "../../tasks/worker/replay/history-format.ts";
export { ReadOnlyStore } from "../../tasks/worker/replay/read-only-store.ts";
export type { ReplayedStep, ReplayReport } from "../../tasks/worker/replay/report.ts";

type AnyType = TaskType<unknown, unknown>;

export class Replayer {
  readonly type: string;
  readonly #workflow: Workflow;

  private constructor(workflow: Workflow) {
    this.type = workflow.typeContext.type;
    this.#workflow = workflow;
  }

  /** Returns undefined for a type without a handler. */
  static of({ type, isBatch }: DefinedType): Replayer | undefined {
    const workflow = TaskDefinition.workflowOf(type);
    // A batch handler has no steps, so it skips any that are stored, and calling it would do its work.
    return workflow && new Replayer(isBatch ? { ...workflow, handler: () => undefined } : workflow);
  }

  replay(history: TaskHistory, settings: ReplaySettings): Promise<ReplayReport> {
    return replayHistory(this.#workflow, history, settings);
  }
}

/** Yields the IDs of the unfinished tasks that may have steps. */
export async function* tasksWithSteps(type: AnyType): AsyncGenerator<string, void, undefined> {
  const { typeContext } = type.childType;
  using ctx = new OperationContext(typeContext.store.clock, {});
  yield* idsWithSteps(typeContext, ctx);
}

/** @throws QuorateError `TASK_UNKNOWN`, `TASK_FINISHED`, `MALFORMED` */
export async function exportHistory(type: AnyType, id: string): Promise<TaskHistory> {
  const { typeContext } = type.handle(id);
  using ctx = new OperationContext(typeContext.store.clock, {});
  return await exportTask(typeContext, id, ctx);
}
