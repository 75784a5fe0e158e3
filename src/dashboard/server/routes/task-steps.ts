/** Pages the timeline of a task, and defines the routes that read a whole result or retry it from a step. */

import type { PendingMessage, StepKind, TaskReference, TaskStep, TaskTimeline } from "../../../index.ts";
import { invalidArgument, required, type Spec } from "../../../shared/arguments/check.ts";
import { parseJsonExactly } from "../../../shared/arguments/exact-json.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { readStep } from "../../../work/operations.ts";
import { HttpError } from "../http.ts";
import { type Action, action, type Query, query } from "../route.ts";
import {
  ABANDONMENT,
  mayRunAgain,
  requireDone,
  SHOWN,
  type Shown,
  type ShownAbandonment,
  type ShownTask,
} from "./as-shown.ts";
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

/** A `receive` that waits. A rewind starts it again with the same occurrence. */
export type OpenReceive = Pick<TaskStep, "name" | "occurrence" | "startedAt">;

export interface TimelineView {
  readonly steps: readonly StepRow[];
  /** The number of all steps, whatever the filter. */
  readonly stepCount: number;
  readonly page: number;
  readonly pageCount: number;
  /** Whatever the filter. */
  readonly receives: readonly OpenReceive[];
  /** The oldest ones. */
  readonly pendingMessages: readonly PendingMessage[];
  readonly pendingCount: number;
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
    receives: steps
      .filter(({ kind, state }) => kind === "receive" && state === "waiting")
      .map(({ name, occurrence, startedAt }) => ({ name, occurrence, startedAt })),
    pendingMessages: pendingMessages.slice(0, ROWS),
    pendingCount: pendingMessages.length,
  };
}

export const retryTaskFrom: Action<StepReference & Shown & ShownAbandonment & { keepCheckpoint?: boolean }, null> =
  action(
    { ...STEP, ...SHOWN, ...ABANDONMENT, keepCheckpoint: is.exactBoolean },
    mayRunAgain,
    async ({ kind, name, occurrence, keepCheckpoint = false, ...task }, { q, call }) =>
      requireDone(
        task,
        await q.tasks
          .type(task.type)
          .handle(task.id)
          .retry({ ...call, from: { kind, name, occurrence }, keepCheckpoint }),
      ),
  );

export const getStepResult: Query<StepReference, Payload | null> = query(
  STEP,
  async ({ type, id, ...selector }, context) => {
    const step = await readStep({ type, id }, selector, context);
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
