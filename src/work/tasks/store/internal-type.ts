/**
 * What the types `<type>/tx.send` and `<type>/tx.submit` share. The workers of `<type>` run their tasks, in the order of
 * each key. The write that does a task's work also stores its outcome as the checkpoint, under its claim: exactly once.
 */

import { messageOf } from "../../../client/context/error-message.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import type { Compare } from "../../../shared/wire/kv.ts";
import { NonRetryableError } from "../../handlers/non-retryable.ts";
import type { TaskOptions } from "./options/options.ts";
import type { TaskContext } from "./task-context.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** An error that can pass, such as a full mailbox, never ends a task, because later ones of its key would overtake it. */
export const INTERNAL_OPTIONS: TaskOptions = {
  attempts: Number.POSITIVE_INFINITY,
  retry: { baseMs: 100, maxMs: 30_000 },
  perKey: { concurrency: 1, holdWhileWaiting: true },
};
export const INTERNAL_CONCURRENCY = 16;

export interface InternalRun {
  readonly target: TaskTypeContext;
  readonly own: TaskTypeContext;
  readonly task: TaskContext;
  readonly claim: () => Compare;
}

export interface InternalType<Input> {
  /** Also the first checkpoint. */
  readonly kind: "sending" | "submitting";
  readonly call: string;
  readonly nameOf: (target: string) => string;
  /** Returns undefined unless the checkpoint shows that the work is done. */
  readonly outcomeIn: (checkpoint: unknown) => unknown;
  readonly isValid: (input: Input, task: TaskContext) => boolean;
  readonly perform: (input: Input, run: InternalRun) => Promise<unknown>;
}

export async function runInternal<Input>(type: InternalType<Input>, input: Input, run: InternalRun): Promise<unknown> {
  const outcome = type.outcomeIn(run.task.state);
  if (outcome !== undefined) return outcome;
  if (!type.isValid(input, run.task))
    throw new NonRetryableError(`only ${type.call}() can submit tasks of this type: remove this one`);
  // This counts the attempt, so that the next one reads the checkpoint, and the task's end deletes it.
  if (run.task.state === null) await run.task.checkpoint(type.kind);
  return await type.perform(input, run);
}

export function warnOfRetries({ own, task }: InternalRun, problem: string, error: unknown, subject: string): void {
  const remedy = `fix the cause, or cancel the task ${JSON.stringify(task.id)} of type ${JSON.stringify(own.type)}`;
  const [message, fields] = [`${problem} (${remedy}): ${messageOf(error)}`, { taskType: own.type, taskId: task.id }];
  logOf(own.store.clock).warnOnce(message, "QUORATE_NO_PROGRESS", subject, fields);
}
