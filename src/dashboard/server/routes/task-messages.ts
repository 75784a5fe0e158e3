/** Defines the route that sends a message to a task. */

import { hasCode } from "../../../client/context/operation-context.ts";
import type { TaskReference } from "../../../index.ts";
import { nested, required } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { hasMessage, readStep, readVersion } from "../../../work/operations.ts";
import { typeToWrite } from "../encryption.ts";
import { type Action, action, type Guard } from "../route.ts";
import { AS_OF, type AsOf, isSameTask } from "./as-shown.ts";
import { type OpenReceive, parseValue, TASK } from "./task-steps.ts";

interface Message extends TaskReference, AsOf {
  readonly name: string;
  /** JSON text, because a browser would round large integers. Blank for no value. */
  readonly value: string;
  readonly messageId: string;
  /** The wait that the page has shown for this name. */
  readonly wait?: Omit<OpenReceive, "name">;
}

/** A message must not reach a later wait than the one that it answers. A repetition passes, and is a duplicate. */
const isStillAwaited: Guard<Message> = async (message, context) => {
  const { id, name, wait, messageId } = message;
  const replaced = await isSameTask(message, context);
  if (replaced !== undefined || wait === undefined) return replaced;
  const step = await readStep(message, { kind: "receive", name, occurrence: wait.occurrence }, context).catch(
    // A finished task has dropped the message that it received.
    (error: unknown) => (hasCode(error, "RESULT_NOT_STORED") ? undefined : Promise.reject(error)),
  );
  if (step?.state === "waiting" && step.startedAt === wait.startedAt) return undefined;
  const isRepetition = await hasMessage(message, messageId, context);
  // A finished task refuses a new message itself.
  if (isRepetition || ["done", "failed", "cancelled"].includes((await readVersion(message, context)).state))
    return undefined;
  return `the wait of task "${id}" for "${name}" has ended since it was shown`;
};

export const sendTaskMessage: Action<Message, { duplicate: boolean; warning: string | null }> = action(
  {
    ...TASK,
    ...AS_OF,
    name: required(is.text),
    value: required(is.text),
    messageId: required(is.text),
    wait: nested<Message["wait"] & object>({ occurrence: required(is.integer(1)), startedAt: required(is.number(0)) }),
  },
  isStillAwaited,
  async ({ type, id, name, value: text, messageId }, context) => {
    let warning: string | null = null;
    const value = parseValue("the value", text, (message) => (warning = message));
    const handle = (await typeToWrite(type, context)).handle(id);
    return { ...(await handle.send(name, value, { ...context.call, id: messageId })), warning };
  },
);
