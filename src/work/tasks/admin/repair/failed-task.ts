/** Reads a failed task, for a retry or a rewind. */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { withAdvice } from "../../format/advice.ts";
import { type StoredTask, storedTask } from "../../format/stage.ts";
import { hasCalls } from "../../format/steps/step-archive.ts";
import type { StepData } from "../../format/steps/step-format.ts";
import { decodeHistory } from "../../format/task/format.ts";
import type { History } from "../../format/task/record.ts";
import { readLateOutcomes } from "../../store/steps/late-outcomes.ts";
import { readArchive } from "../../store/steps/read-steps.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** Their histories, each with an input and an error, fit in one response. */
const FAILED_PER_READ = 16;

export interface FailedTask {
  readonly id: string;
  readonly history: History;
  readonly stored: StoredTask;
}

export interface FailedSteps {
  readonly data: StepData;
  /** The outcomes of children that have finished since the failure. */
  readonly late: StepData;
}

export function requireInput({ id, history }: FailedTask): void {
  if (history.input !== undefined || history.chunks !== undefined) return;
  const problem = `the input of task ${id} was not retained`;
  throw withAdvice(
    invalidArgument(`${problem}: remove() the task and submit it again`),
    (say) => `${problem}: use ${say.remedy({ action: "remove", id })}, and submit it again`,
  );
}

export async function readFailed(
  typeContext: TaskTypeContext,
  id: string,
  ctx: OperationContext,
): Promise<FailedTask | "absent" | "not failed"> {
  const [stored] = await readWithHistory(typeContext, [id], ctx);
  if (stored === undefined) return "absent";
  return stored.state === "failed" ? failedTaskOf(stored) : "not failed";
}

/** Returns, in their order, those of the tasks that have failed and that `isSelected` accepts. */
export async function readFailedTasks(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  isSelected: (task: StoredTask) => Promise<boolean>,
  ctx: OperationContext,
): Promise<FailedTask[]> {
  const readBatch = (batch: readonly string[]): Promise<StoredTask[]> => readWithHistory(typeContext, batch, ctx);
  const tasks = (await Promise.all(batchesOf(ids, FAILED_PER_READ).map(readBatch))).flat();
  const selected = await Promise.all(tasks.map(async (task) => task.state === "failed" && (await isSelected(task))));
  return tasks.filter((_, at) => selected[at]).map(failedTaskOf);
}

/** Returns null if the archive was deleted meanwhile. */
export async function readFailedSteps(
  typeContext: TaskTypeContext,
  { id, history }: FailedTask,
  ctx: OperationContext,
): Promise<FailedSteps | null> {
  const data = await readArchive(typeContext, id, history, ctx);
  return data && { data, late: hasCalls(data) ? await readLateOutcomes(typeContext, id, ctx) : new Map() };
}

/** Leaves out the tasks that do not exist. */
async function readWithHistory(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  ctx: OperationContext,
): Promise<StoredTask[]> {
  const { store, keys } = typeContext;
  const reads = ids.flatMap((id) => [keys.record(id), keys.history("failed", id)]);
  const found = await readKeys(store, reads, ctx);
  return ids.flatMap((id) => {
    const kv = found.get(keys.record(id));
    return kv === undefined ? [] : storedTask(typeContext, id, kv, found, store.clock.wallClock());
  });
}

function failedTaskOf(stored: StoredTask): FailedTask {
  return { id: stored.id, history: decodeHistory(stored.history), stored };
}
