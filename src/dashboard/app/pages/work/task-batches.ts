/** Orders a bulk action, so that no task fails or runs because another has changed before it. */
import { batchesFor, type ShownTask, TASKS_PER_BATCH } from "../../../../shared/task-order/batches.ts";
import type { BulkOperation } from "../../../server/routes/task-matches.ts";
import { get } from "../../components/index.ts";

export const BATCH = TASKS_PER_BATCH;

/** @param isStopped ends the requests. The order is then incomplete, and must not be used. */
export function inBatches<Task extends ShownTask>(
  operation: BulkOperation,
  tasks: readonly Task[],
  isStopped = (): boolean => false,
): Promise<Task[][]> {
  return batchesFor(async (request) => (isStopped() ? [] : await get("getTaskLinks", request)), operation, tasks);
}

/** For the actions that no other task reacts to. */
export function inAnyOrder<Task>(tasks: readonly Task[]): Task[][] {
  return Array.from({ length: Math.ceil(tasks.length / BATCH) }, (_, at) => tasks.slice(at * BATCH, (at + 1) * BATCH));
}
