/** Pages the timeline of a task, and defines the routes that read a whole result, send it a message or retry it from a step. */

import { OperationContext } from "../../client/context/operation-context.ts";
import { lookUpStep } from "../../client/work/tasks/admin/listing/step-lookup.ts";
import type { PendingMessage, StepKind, TaskReference, TaskStep, TaskTimeline } from "../../index.ts";
import { invalidArgument, required, type Spec } from "../../shared/arguments/check.ts";
import { parseJsonExactly } from "../../shared/arguments/exact-json.ts";
import * as is from "../../shared/arguments/rules.ts";
import { tasksToShow, typeToWrite } from "../encryption.ts";
import { HttpError } from "../http.ts";
import { type Action, action, type Query, query } from "../route.ts";
import { ifAsShown, SHOWN, type Shown, type ShownTask } from "./as-shown.ts";
import { type Payload, previewJson } from "./payload.ts";

export interface StepRow extends Omit<TaskStep, "result"> {
  readonly result: Payload | null;
}

export interface StepReference extends TaskReference {
  readonly kind: StepKind;
  readonly name: string;
  readonly occurrence: number;
}

export interface StepFilter {
  /** A substring of the step's name to search for, ignoring case. */
  readonly search?: string;
  /** From 1; default: the last page, which has the latest steps. */
  readonly page?: number;
}

export interface TimelineView {
  readonly steps: readonly StepRow[];
  /** The number of all steps, whatever the filter. */
  readonly stepCount: number;
  readonly page: number;
  readonly pageCount: number;
  /** The oldest ones. */
  readonly pendingMessages: readonly PendingMessage[];
  readonly pendingCount: number;
}

interface Message extends TaskReference {
  readonly name: string;
  /** JSON text, because a browser would round large integers. Blank for no value. */
  readonly value: string;
  readonly messageId: string;
}

const ROWS = 50;
export const TASK: Spec<TaskReference> = { type: required(is.text), id: required(is.text) };
export const SHOWN_TASK: Spec<ShownTask> = { ...TASK, ...SHOWN };
export const STEP: Spec<StepReference> = {
  ...TASK,
  kind: required(is.text),
  name: required(is.text),
  occurrence: required(is.integer(1)),
};
export const STEP_FILTER: Spec<StepFilter> = { search: is.text, page: is.integer(1) };

export function timelineView({ steps = [], pendingMessages = [] }: TaskTimeline, filter: StepFilter): TimelineView {
  const search = filter.search?.toLowerCase() ?? "";
  const matches = steps.filter(({ name }) => name.toLowerCase().includes(search));
  const pageCount = Math.max(1, Math.ceil(matches.length / ROWS));
  const page = Math.min(filter.page ?? pageCount, pageCount);
  return {
    steps: matches.slice((page - 1) * ROWS, page * ROWS).map((step) => ({ ...step, result: previewJson(step.result) })),
    stepCount: steps.length,
    page,
    pageCount,
    pendingMessages: pendingMessages.slice(0, ROWS),
    pendingCount: pendingMessages.length,
  };
}

export const sendTaskMessage: Action<Message, { duplicate: boolean; warning: string | null }> = action(
  { ...TASK, name: required(is.text), value: required(is.text), messageId: required(is.text) },
  async ({ type, id, name, value: text, messageId }, context) => {
    let warning: string | null = null;
    const value = parseValue("the value", text, (message) => (warning = message));
    const handle = (await typeToWrite(type, context)).handle(id);
    return { ...(await handle.send(name, value, { ...context.call, id: messageId })), warning };
  },
);

/** Returns false if the task is not failed, or has changed since it was shown. */
export const retryTaskFrom: Action<StepReference & Shown, boolean> = action(
  { ...STEP, ...SHOWN },
  ({ kind, name, occurrence, ...task }, context) => {
    const handle = context.q.tasks.type(task.type).handle(task.id);
    return ifAsShown(task, context, () => handle.retry({ ...context.call, from: { kind, name, occurrence } }));
  },
);

export const getStepResult: Query<StepReference, Payload | null> = query(
  STEP,
  async ({ type, id, ...selector }, context) => {
    const { typeContext } = tasksToShow(context).type(type).handle(id);
    using ctx = new OperationContext(context.q.store.clock, context.call);
    const step = await lookUpStep(typeContext, id, selector, ctx, "inspect");
    if (step === undefined)
      throw new HttpError(404, "NOT_FOUND", `the task has no step ${JSON.stringify(selector.name)}: reload the page`);
    return previewJson(step.result, Number.POSITIVE_INFINITY);
  },
);

/** No value is not null, which a handler could not tell from the timeout of its `receive()`. */
export function parseValue(name: string, text: string, warn: (message: string) => void): unknown {
  if (text.trim() === "") return undefined;
  try {
    return parseJsonExactly(text, name, { warn, refusal: invalidArgument });
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    throw invalidArgument(`${name} must be JSON, such as 7, "text" or {"by":"ada"}: ${error.message}`);
  }
}
