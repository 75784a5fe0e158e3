/** Exports the history of a real task, and replays it against new code. */

import { Quorate } from "../../api/quorate.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import { clusterContext } from "../../client/session/cluster-context.ts";
import { checkOptions, invalidArgument, type Spec, STRICT } from "../../shared/arguments/check.ts";
import { type Classes, classesOption } from "../../shared/arguments/classes.ts";
import * as is from "../../shared/arguments/rules.ts";
import { clientClock } from "../../shared/node/clock.ts";
import { nodeRandom } from "../../shared/node/random.ts";
import type { TaskHandle } from "../../work/tasks/handle.ts";
import { hooksOption, type TaskHooks } from "../../work/tasks/run/hooks.ts";
import { TaskDefinition } from "../../work/tasks/tasks.ts";
import { exportTask } from "../../work/tasks/worker/replay/export-history.ts";
import { checkHistory, type TaskHistory } from "../../work/tasks/worker/replay/history-format.ts";
import { ReadOnlyStore } from "../../work/tasks/worker/replay/read-only-store.ts";
import { DEFAULT_REPLAY_TIMEOUT_MS, replayHistory } from "../../work/tasks/worker/replay/replay-history.ts";
import type { ReplayReport } from "../../work/tasks/worker/replay/report.ts";

/** Options of `replayWorkflow`. */
export interface WorkflowReplayOptions {
  /**
   * How long the handler may await something other than a step, in ms of real time. While another branch awaits a step
   * that has no result, the limit is a tenth of this. Default: 10,000.
   */
  readonly timeoutMs?: number;
  /** The client option `classes`. */
  readonly classes?: Classes;
  /** The client option `hooks`. The outcome of its `run` hook is always `interrupted`. */
  readonly hooks?: TaskHooks;
}

const REPLAY: Spec<WorkflowReplayOptions> = {
  timeoutMs: is.positiveDuration,
  classes: classesOption,
  hooks: hooksOption,
  [STRICT]: true,
};

/**
 * Returns the history of an unfinished or failed task, read at one revision. It needs no codec or key.
 * @throws QuorateError `TASK_UNKNOWN`; `TASK_FINISHED` if the task is done or cancelled
 */
export async function exportHistory<Out, In>(handle: TaskHandle<Out, In>, options?: CallOptions): Promise<TaskHistory> {
  is.objectWith("a task's handle, from submit() or handle(id)", "typeContext", "id")(handle, "exportHistory", "handle");
  using ctx = clusterContext(handle.typeContext.store, checkOptions("exportHistory", options, is.CALL));
  return await exportTask(handle.typeContext, handle.id, ctx);
}

/**
 * Replays an exported history against a handler, and reports where the handler leaves it. It runs no step and needs no
 * cluster. The handler's code between the stored steps does run.
 * @param define returns the result of `q.tasks.define()`, or a list of them. Its client refuses every request. `record`
 * does nothing, and lets the same function serve `checkWorkflow`.
 * @throws QuorateError `INVALID_ARGUMENT` if the history is damaged, or `define` does not return its task type
 * @example
 * ```ts
 * const history = JSON.parse(await readFile("order.json", "utf8"));
 * const report = await replayWorkflow(defineOrder, history);
 * assert.equal(report.verdict, "same");
 * ```
 */
export async function replayWorkflow(
  define: (q: Quorate, record: (name: string, key?: unknown) => void) => object,
  history: TaskHistory,
  options?: WorkflowReplayOptions,
): Promise<ReplayReport> {
  is.callback(define, "replayWorkflow", "define");
  const { type } = checkHistory(history, "replayWorkflow: history");
  const {
    timeoutMs = DEFAULT_REPLAY_TIMEOUT_MS,
    classes = {},
    hooks = {},
  } = checkOptions("replayWorkflow", options, REPLAY);
  const store = new ReadOnlyStore({ clock: clientClock(), random: nodeRandom() }, null);
  await using q = new Quorate(store, { classes, hooks });
  const defined: unknown = await Promise.resolve(define(q, () => undefined));
  const workflow = [defined]
    .flat()
    .map((each) => TaskDefinition.workflowOf(each))
    .find((each) => each?.typeContext.type === type);
  if (workflow?.typeContext.store !== store) {
    throw invalidArgument(
      `replayWorkflow: define must return q.tasks.define(${JSON.stringify(type)}, …), called on the client that it is given`,
    );
  }
  return await replayHistory(workflow, history, { timeoutMs });
}
