/** Counts and changes tasks through the dashboard's routes, as its page does. */
import { changeTasks, findTasks, getTaskLinks } from "../../../src/dashboard/server/routes/task-matches.ts";
import { batchesFor } from "../../../src/shared/task-order/batches.ts";

/** The batches are cut into pieces of two, so that a small selection depends on their order too. */
export async function fromDashboard(q, types: readonly string[], operation, filter = {}): Promise<number> {
  const context = { q, call: { signal: new AbortController().signal, timeoutMs: 60_000 } };
  const found = [];
  for (const type of types)
    for (const task of (await findTasks.run({ ...filter, type }, context)).tasks) found.push({ ...task, type });
  let count = 0;
  for (const tasks of await batchesFor((request) => getTaskLinks.run(request, context), operation, found)) {
    const [{ type }] = tasks;
    while (tasks.length > 0)
      count += (await changeTasks.run({ ...filter, type, tasks: tasks.splice(0, 2), operation }, context)).changed;
  }
  return count;
}
