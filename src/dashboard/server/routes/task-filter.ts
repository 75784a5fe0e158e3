/** The filter of the task list, its count and its bulk actions. It is flat, because the page keeps it in its URL. */

import type { TaskLabels, TaskStage, TaskState, TaskStepFilter } from "../../../index.ts";
import { invalidArgument, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { TaskFilter } from "../../../work/inputs.ts";

/** Times are Unix milliseconds. */
export interface FilterFields {
  readonly state?: TaskState;
  readonly stage?: TaskStage;
  readonly prefix?: string;
  readonly key?: string;
  /** Such as `tenant=acme customer="Ada L"`. */
  readonly labels?: string;
  /** The range of submission times. */
  readonly from?: number;
  readonly before?: number;
  readonly finishedFrom?: number;
  readonly finishedBefore?: number;
  readonly step?: string;
  readonly stepState?: NonNullable<TaskStepFilter["state"]>;
  /** The range of times at which that step finished. */
  readonly stepFrom?: number;
  readonly stepBefore?: number;
}

export const FILTER_FIELDS: Spec<FilterFields> = {
  state: is.text,
  stage: is.text,
  prefix: is.text,
  key: is.nonEmptyText,
  labels: is.nonEmptyText,
  from: is.number(0),
  before: is.number(0),
  finishedFrom: is.number(0),
  finishedBefore: is.number(0),
  step: is.nonEmptyText,
  stepState: is.oneOf("waiting", "done", "failed", "timedOut"),
  stepFrom: is.number(0),
  stepBefore: is.number(0),
};

export function filterOf(fields: FilterFields): TaskFilter {
  const { state, stage, prefix, key, finishedBefore, step: name, stepState, stepFrom, stepBefore } = fields;
  if (name === undefined && (stepState ?? stepFrom ?? stepBefore) !== undefined)
    throw invalidArgument("the filter has a step's state or time without its name: enter the step");
  return given({
    state,
    stage,
    prefix,
    key,
    labels: fields.labels && parseLabels(fields.labels),
    submittedAfter: fields.from,
    submittedBefore: fields.before,
    finishedAfter: fields.finishedFrom,
    finishedBefore,
    step: name && given({ name, state: stepState, finishedAfter: stepFrom, finishedBefore: stepBefore }),
  });
}

const PAIR = /([^\s=]+)=("(?:[^"\\\p{Cc}]|\\["\\/bfnrt]|\\u[\da-fA-F]{4})*"|[^\s"]+)(?:\s+|$)/guy;

/** Pairs are separated by spaces. A value with a space or a quote is a JSON string. */
export function parseLabels(typed: string): TaskLabels {
  const text = typed.trim();
  const pairs = [...text.matchAll(PAIR)];
  const labels = new Map(
    pairs.map(([, name, value = ""]) => [name, value.startsWith('"') ? JSON.parse(value) : value]),
  );
  if (text === "" || pairs.map(([pair]) => pair).join("") !== text || labels.size < pairs.length) {
    const example = 'tenant=acme customer="Ada L"';
    throw invalidArgument(
      `the labels are ${JSON.stringify(typed)}: give each name once with its value, such as ${example}`,
    );
  }
  return Object.fromEntries(labels);
}

function given(fields: object): object {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined));
}
