/** Implements `TaskType.run`: a submission and the wait for its result, under one timeout. */

import type { Stored } from "../../client/codec/stored.ts";
import { hasCode, QuorateError } from "../../errors.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import type { TaskHandle } from "./handle.ts";
import { SUBMIT, type SubmitOptions } from "./store/options/options.ts";
import type { TaskTypeContext } from "./store/type-context.ts";

export async function submitAndWait<Out>(
  { store: { clock }, type }: TaskTypeContext,
  submit: (options: SubmitOptions) => Promise<Pick<TaskHandle<Out>, "id" | "result">>,
  given: SubmitOptions,
): Promise<Stored<Out>> {
  const options = checkOptions("tasks.run", given, SUBMIT);
  const startedAt = clock.now();
  const task = await submit(options);
  const { id, signal, timeoutMs } = options;
  // A timeout of 0 would ask for one more read.
  const remainingMs = timeoutMs && Math.max(1, timeoutMs - (clock.now() - startedAt));
  try {
    return await task.result({
      ...(signal && { signal }),
      ...(remainingMs !== undefined && { timeoutMs: remainingMs }),
    });
  } catch (error) {
    const isInterrupted = error instanceof QuorateError && (error.retryable || hasCode(error, "ABORTED"));
    // The reason of a signal, such as that of a lost lock, stays as it is.
    if (!isInterrupted || error === signal?.reason) throw error;
    const reason =
      hasCode(error, "TIMEOUT") && timeoutMs !== undefined ? `no result within ${timeoutMs} ms` : error.message;
    const message = `tasks.run: ${reason}; the task ${JSON.stringify(task.id)} of type ${JSON.stringify(type)} was submitted and is not cancelled: call result() or cancel() on handle(error.taskId)`;
    // Without an ID, a repeated call would submit a second task.
    const retryable = error.retryable && id !== undefined;
    const { code, status, cause } = error;
    throw Object.assign(new QuorateError(code, status, message, { cause, retryable }), { taskId: task.id });
  }
}
