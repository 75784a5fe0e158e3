/** Defines the routes that pause and resume task types, and submit or change one task. */
import { isDeepStrictEqual } from "node:util";
import { parseInput } from "../../../client/kv/standard-schema.ts";
import { hasCode } from "../../../errors.ts";
import type { TaskReference } from "../../../index.ts";
import { required } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { retryFromCheckpoints } from "../../../work/operations.ts";
import { typeToWrite } from "../encryption.ts";
import { HttpError } from "../http.ts";
import { type Action, action, IN_THE_WRITE, type Query, query } from "../route.ts";
import {
  ABANDONMENT,
  mayRunAgain,
  requireDone,
  type ShownAbandonment,
  type ShownTask,
  taskHasNotRun,
  taskIsAsShown,
} from "./as-shown.ts";
import { PAUSE_CHANGE, type PauseChange, pauseDifference } from "./pauses.ts";
import { parseValue, SHOWN_TASK, TASK } from "./task-steps.ts";

/**
 * `input` is JSON text, because a browser would round large integers. `duplicate` means that the task exists with this
 * input and key, as after a lost response.
 */
export const submitTask: Action<
  TaskReference & { input: string; key?: string; delayMs?: number },
  { duplicate: boolean; warning: string | null }
> = action(
  { ...TASK, input: required(is.text), key: is.text, delayMs: is.number(0) },
  IN_THE_WRITE,
  async ({ type, input: text, ...options }, context) => {
    let warning: string | null = null;
    const input = parseValue("the input", text, (message) => (warning = message));
    const schema = context.q.tasks.inputSchemaOf(type);
    // A schema may modify its argument.
    if (schema !== undefined) await parseInput(schema, structuredClone(input), "the input");
    const task = await (await typeToWrite(type, context)).submit(input, { ...options, ...context.call });
    if (!task.duplicate) return { duplicate: false, warning };
    const stored = await task.status({ ...context.call, details: true });
    if (stored.key === options.key && isDeepStrictEqual(stored.input ?? null, input ?? null))
      return { duplicate: true, warning };
    const problem = `task "${task.id}" already exists with another input or key, and was not changed`;
    throw new HttpError(409, "ALREADY_EXISTS", `${problem}: use another ID for a new task`);
  },
);

/** Why the dashboard can give the type no input or message, or null. */
export const getMissingKeys: Query<{ type: string }, string | null> = query(
  { type: required(is.text) },
  async ({ type }, context) => {
    try {
      await typeToWrite(type, context);
      return null;
    } catch (error) {
      if (hasCode(error, "ENCRYPTION_KEY_MISSING")) return error.message;
      throw error;
    }
  },
);

/** Ends the delay or backoff that was shown, and with `steps` those of the task's steps. */
export const runTaskNow: Action<ShownTask & { steps?: boolean }, null> = action(
  { ...SHOWN_TASK, steps: is.exactBoolean },
  taskHasNotRun,
  async ({ steps = false, ...task }, { q, call }) => {
    const isDone = await q.tasks
      .type(task.type)
      .handle(task.id)
      .reschedule({ ...call, delayMs: 0, steps });
    return requireDone(task, isDone, steps ? ", or none of its steps is backing off" : "");
  },
);

export const setTaskTypePaused: Action<{ type: string } & PauseChange, null> = action(
  { type: required(is.text), ...PAUSE_CHANGE },
  ({ type, ...shown }, context) => pauseDifference("task", type, shown, context),
  async ({ type, paused }, { q, call }) => {
    await (paused ? q.tasks.type(type).pause(call) : q.tasks.type(type).resume(call));
    return null;
  },
);

interface TaskChange extends ShownTask, ShownAbandonment {
  readonly operation: "retry" | "remove" | "cancel";
  readonly keepSteps?: boolean;
  readonly keepCheckpoint?: boolean | undefined;
}

export const changeTask: Action<TaskChange, null> = action(
  {
    ...SHOWN_TASK,
    ...ABANDONMENT,
    operation: required(is.oneOf("retry", "remove", "cancel")),
    keepSteps: is.exactBoolean,
    keepCheckpoint: is.exactBoolean,
  },
  (change, context) => (change.operation === "retry" ? mayRunAgain : taskIsAsShown)(change, context),
  async (change, context) => {
    const { q, call } = context;
    const { type, id, state, operation, keepSteps = false, keepCheckpoint } = change;
    const handle = q.tasks.type(type).handle(id);
    if (operation === "retry" && keepCheckpoint === true)
      return requireDone(change, await retryFromCheckpoints(change, keepSteps, context));
    if (operation !== "remove") {
      const choice = operation === "retry" && keepCheckpoint === false && { keepCheckpoint };
      return requireDone(change, await handle[operation]({ ...call, keepSteps, ...choice }));
    }
    const isFinished = state === "done" || state === "failed" || state === "cancelled";
    return requireDone(change, isFinished && (await handle.remove({ ...call, state })));
  },
);

/** Cancels the members and children that a done task has left. */
export const cancelDescendants: Action<ShownTask, null> = action(
  { ...SHOWN_TASK, state: required(is.oneOf("done")) },
  taskIsAsShown,
  async ({ type, id }, { q, call }) => {
    await q.tasks
      .type(type)
      .handle(id)
      .cancel({ ...call, allDescendants: true });
    return null;
  },
);
