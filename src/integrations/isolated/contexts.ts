/** What a handler receives in a child process, for each kind of caller. */

import type { ReceivedMessage } from "../../work/api/interfaces.ts";
import type { RunningStep } from "../../work/tasks/run/workflow-context.ts";
import type { TaskContext } from "../../work/tasks/store/task-context.ts";

/**
 * A task's context in a child process. It has no durable steps.
 *
 * It differs from the context in a worker:
 * - With invalid arguments, `effect()` aborts the call, and the methods of `guard` reject, instead of throwing.
 * - After the handler has ended, methods that return a promise reject with `FENCED`, and the others do nothing.
 * - A method blocks while the pipe to the worker is full.
 * - With more than 128 reports in flight, further ones wait in the child, which sends ten a second until the handler
 *   yields. Of consecutive progress values, only the latest is sent.
 */
export interface IsolatedTask<State = unknown> extends TaskContext<State> {}

/** A step's context in a child process. */
export type IsolatedStep = Pick<
  RunningStep,
  "key" | "attempt" | "signal" | "effect" | "publish" | "append" | "pipe" | "log"
>;

/** A message in a child process. The handler's outcome settles it. An optional field is set if the original has it. */
export interface IsolatedMessage<T = unknown> extends Omit<ReceivedMessage<T>, "ack" | "retry" | "reject"> {
  readonly messageId?: string;
  readonly id?: string | null;
  readonly key?: string | null;
  readonly priority?: number;
  readonly fence?: bigint;
  readonly sentAt?: number;
  readonly offset?: string;
  readonly partition?: number;
  readonly publishedAt?: number;
  /** Restarts the visibility timeout, if the message has one. */
  extend(this: void): void;
}

export type Kind = "task" | "step" | "message";

interface Members {
  /** Copied when the call starts. */
  readonly fields: readonly string[];
  /** Methods that return a promise. */
  readonly requests: readonly string[];
  /** Methods that return nothing. */
  readonly notices: readonly string[];
  readonly refused: readonly string[];
  readonly remedy: string;
}

export const MEMBERS: Readonly<Record<Kind, Members>> = {
  task: {
    fields: ["id", "attempt", "fence"],
    requests: ["dependencies", "checkpoint", "progress"],
    notices: ["heartbeat", "effect", "log"],
    refused:
      "step sleep receive receiveRequest call spawn race onCancel patched hasStep publish append continueWith".split(
        " ",
      ),
    remedy: 'keep the workflow in the worker, and call isolated(url, { kind: "step" }) in its steps',
  },
  step: {
    fields: ["key", "attempt"],
    requests: ["publish", "append"],
    notices: ["effect", "log"],
    refused: ["checkpoint", "progress", "heartbeat"],
    remedy: "use step.publish(), or the task's context in the worker",
  },
  message: {
    fields: "value headers attempt messageId id key priority fence sentAt offset partition publishedAt".split(" "),
    requests: [],
    notices: ["extend"],
    refused: ["ack", "retry", "reject", "snooze", "write"],
    remedy: "return to acknowledge the message, throw to retry it, or use NonRetryableError or snooze()",
  },
};
