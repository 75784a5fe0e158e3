/** Asks the server for the order of a bulk action, so that no task fails or runs because another has changed before it. */
import type { BulkOperation, Matches } from "../../../server/routes/task-matches.ts";
import { ApiError, formatCount, get } from "../../components/index.ts";

interface Listed {
  readonly type: string;
  readonly id: string;
  readonly stage: Matches["tasks"][number]["stage"];
}

export const BATCH = 50;

export async function inBatches<Task extends Listed>(
  operation: BulkOperation,
  tasks: readonly Task[],
): Promise<Task[][]> {
  const byName = new Map<string, Task>();
  const stages = new Map<string, Omit<Listed, "id"> & { readonly ids: string[] }>();
  for (const task of tasks) {
    const { type, stage, id } = task;
    byName.set(JSON.stringify([type, id]), task);
    const group = stages.get(`${stage} ${type}`) ?? { type, stage, ids: [] };
    group.ids.push(id);
    stages.set(`${stage} ${type}`, group);
  }
  const batches = await get("orderTasks", { operation, stages: [...stages.values()] }).catch((error: unknown) => {
    // The server, its framework and a proxy each limit the size and the time of a request.
    const mayBeTooMany = error instanceof ApiError && (error.status === 413 || error.code === "TIMEOUT");
    if (!mayBeTooMany || tasks.length <= BATCH) throw error;
    throw new Error(
      `Nothing was changed, because one request could not order ${formatCount(tasks.length)} tasks (${error.message}). ` +
        "Narrow the filter, or use the command quorate task with --all.",
    );
  });
  return batches.map(({ type, ids }) => ids.flatMap((id) => byName.get(JSON.stringify([type, id])) ?? []));
}

/** For the actions that no other task reacts to. They have no limit. */
export function inAnyOrder<Task>(tasks: readonly Task[]): Task[][] {
  return Array.from({ length: Math.ceil(tasks.length / BATCH) }, (_, at) => tasks.slice(at * BATCH, (at + 1) * BATCH));
}
