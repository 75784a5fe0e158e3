/** The error of `erase.ts` that names what holds the unfinished tasks. */

import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { formatDuration } from "../../shared/arguments/duration.ts";
import type { TaskSummary } from "./admin/listing/list.ts";
import type { TaskHold } from "./admin/listing/status.ts";
import type { TaskType } from "./task-type.ts";
import { readHeldByOf } from "./views/held-by.ts";

/** Among these, a timeout names the held tasks first, because the others may only wait for them. */
export const EXAMINED_TASKS = 20;
const NAMED_TASKS = 3;

interface Unfinished {
  readonly count: number;
  readonly waitMs: number;
  readonly some: AsyncIterable<TaskSummary>;
}

export async function stillUnfinished(
  { count, waitMs, some }: Unfinished,
  typeOf: (name: string) => TaskType<unknown, unknown>,
  ctx: OperationContext,
): Promise<QuorateError> {
  const [held, others]: [string[], string[]] = [[], []];
  for await (const task of some) {
    const handle = typeOf(task.type).handle(task.id);
    const status = await handle.status(ctx.callOptions()).catch((error: unknown) => {
      if (!hasCode(error, "TASK_UNKNOWN")) throw error;
    });
    if (status === undefined) continue;
    const { heldBy } = await readHeldByOf(handle, status, ctx.callOptions());
    const name = `${JSON.stringify(task.id)} of the type ${JSON.stringify(task.type)}`;
    if (heldBy === undefined) others.push(`${name} (${status.stage})`);
    else held.push(`${name} (${describeHold(heldBy)})`);
  }
  const named = [...held, ...others].slice(0, NAMED_TASKS);
  const message =
    `nothing was deleted, because ${count} of the tasks did not end within ${formatDuration(waitMs)}` +
    `${named.length > 0 ? `, such as ${named.join(", ")}` : ""}. Let them end, or cancel them, and erase again. ` +
    "That call also cancels the tasks that were submitted meanwhile, unless a cleanup has submitted them itself";
  return new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, message);
}

function describeHold({ cause, scope, tasks: [first] }: TaskHold): string {
  if (cause === "pause") return `its ${scope} is paused: resume it`;
  if (cause === "noWorker") return "its type has no worker: start one";
  if (cause === "concurrency" || cause === "rate") return `its ${scope} is at its ${cause} limit`;
  return `it waits for ${first === undefined ? "other tasks" : `the task ${JSON.stringify(first.id)}`}`;
}
