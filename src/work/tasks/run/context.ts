/** The public types of durable steps. `docs/internals/steps.md` explains how they work. */

import type { DeclaredMessages, TaskMessages } from "../format/task/message-types.ts";
import type { SubmitOptions } from "../store/options/options.ts";

/** Options of `RunningTask.receive`. */
export interface TaskReceiveOptions {
  /** How long to wait, in ms from the first time that the handler reaches this call; default: no limit. */
  readonly timeoutMs?: number;
  /** Like `timeoutMs`, for a point in time. After that date, only a message that is already there is received. */
  readonly timeoutAt?: Date;
  /** Whether the task's `attempts` and backoff start again when this wait ends. Default: true. */
  readonly resetsAttempts?: boolean;
}

/** Options of a child task. */
export type ChildOptions = Pick<
  SubmitOptions,
  "attempts" | "priority" | "delayMs" | "runAt" | "affinity" | "key" | "labels"
>;

/** A task type, as returned by `q.tasks.define()` or `q.tasks.type()`. */
export interface ChildTaskType<In, Out, Messages extends TaskMessages = TaskMessages> {
  readonly name: string;
  /** @hidden */
  readonly "~messages"?: DeclaredMessages<Messages>;
  submit(input: In): Promise<{ result(): Promise<Out> }>;
}
