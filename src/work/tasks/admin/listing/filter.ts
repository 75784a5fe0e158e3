/** The filter that selects tasks for listings, counts and bulk changes, and its validation. `match.ts` applies it. */

import { identifier } from "../../../../client/kv/names.ts";
import {
  badValue,
  checkOptions,
  invalidArgument,
  nested,
  type Rule,
  required,
  rule,
  type Spec,
  STRICT,
  unknownOption,
} from "../../../../shared/arguments/check.ts";
import { isContext } from "../../../../shared/arguments/context.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { STATE_OF, type TaskStage, type TaskState } from "../../format/stage.ts";
import { stepName } from "../../format/steps/step-format.ts";
import { type TaskLabels, wantedLabels } from "../../format/task/labels.ts";
import type { Selection } from "./sources.ts";

/** Selects tasks. A task must match every field that is given. Times are Unix milliseconds or dates. */
export interface TaskFilter {
  /** Only tasks in this state. */
  readonly state?: TaskState;
  /** Only tasks in this stage. */
  readonly stage?: TaskStage;
  /** Only tasks whose ID starts with this. */
  readonly prefix?: string;
  /** Only tasks with exactly this key for per-key limits. */
  readonly key?: string;
  /** Only tasks that have all these labels. They are found through an index. */
  readonly labels?: TaskLabels;
  /** Only tasks that were submitted at or after this time. */
  readonly submittedAfter?: number | Date;
  /** Only tasks that were submitted before this time. */
  readonly submittedBefore?: number | Date;
  /** Only tasks that have finished, at or after this time. */
  readonly finishedAfter?: number | Date;
  /** Only tasks that have finished before this time. */
  readonly finishedBefore?: number | Date;
  /** Only tasks whose timeline has such a step. A string is its name. */
  readonly step?: string | TaskStepFilter;
}

/** Selects a step, sleep, receive or call. One occurrence must match every field that is given. */
export interface TaskStepFilter {
  readonly name: string;
  /** No step of a finished task is `waiting`. */
  readonly state?: "waiting" | "done" | "failed" | "timedOut";
  /** The step has finished at or after this time. */
  readonly finishedAfter?: number | Date;
  /** The step has finished before this time. */
  readonly finishedBefore?: number | Date;
}

/** The running totals of a scan. */
export interface TaskScanProgress {
  /** A bulk change can examine a task more than once. */
  readonly examined: number;
  /** The tasks that were listed, counted or changed. */
  readonly matched: number;
}

/**
 * The options of every call that scans tasks.
 *
 * A filter by submission time costs one request for each unfinished task, and `step` about two, or more for a long
 * history.
 *
 * `list()` and `page()` ignore a field that is `undefined` or `null`, except `labels`, `key` and `prefix`, which may
 * stand for a tenant.
 *
 * A task whose key or time was not retained matches no condition on it.
 */
export interface TaskScanOptions extends TaskFilter {
  /**
   * Called after each batch of tasks. An error that it throws ends the call.
   *
   * It receives the running totals, in which a task can be examined twice.
   */
  readonly onProgress?: (progress: TaskScanProgress) => void;
}

/** Like `TaskFilter`, but with any number of states. */
export interface Filter extends Omit<TaskFilter, "state"> {
  readonly state?: TaskState | readonly TaskState[];
}

/** The order in which tasks normally advance. */
export const STATES: readonly TaskState[] = ["blocked", "waiting", "running", "done", "cancelled", "failed"];

const time: Rule = rule("a valid Date or Unix milliseconds", (value) =>
  Number.isFinite(Object.prototype.toString.call(value) === "[object Date]" ? Number(value) : value),
);

const STEP: Spec<TaskStepFilter> = {
  name: required(stepName),
  state: is.oneOf("waiting", "done", "failed", "timedOut"),
  finishedAfter: time,
  finishedBefore: time,
  [STRICT]: true,
};

export const FILTER: Spec<TaskFilter> = {
  state: is.oneOf("blocked", "waiting", "running", "done", "failed", "cancelled"),
  stage: is.oneOf(...Object.keys(STATE_OF)),
  prefix: is.text,
  key: identifier,
  labels: wantedLabels,
  submittedAfter: time,
  submittedBefore: time,
  finishedAfter: time,
  finishedBefore: time,
  step: is.objectOr(nested(STEP), stepName),
};

export const SCAN: Spec<TaskScanOptions> = { ...FILTER, onProgress: is.callback };

/** From `after` up to, but not including, `before`. */
export interface Span {
  readonly after: number;
  readonly before: number;
}

export interface StepSearch {
  readonly name: string;
  readonly state: TaskStepFilter["state"];
  readonly finished: Span | undefined;
}

/** A valid filter. */
export interface Search {
  /** In the order of `STATES`. */
  readonly states: readonly TaskState[];
  readonly stage: TaskStage | undefined;
  readonly prefix: string;
  readonly key: string | undefined;
  readonly labels: TaskLabels | undefined;
  readonly submitted: Span | undefined;
  readonly finished: Span | undefined;
  readonly step: StepSearch | undefined;
}

/**
 * Like `checkOptions`, but returns the filter's fields as `search`. With a strict spec, it also rejects the values that
 * would select more tasks than the caller has meant.
 * @param now in Unix milliseconds
 * @param defaultStates apply if neither `state` nor `stage` is given
 */
export function checkFilter<Options extends Filter>(
  call: string,
  options: Options | undefined,
  spec: NoInfer<Spec<Options>>,
  now: number,
  defaultStates: readonly TaskState[] = STATES,
): Omit<Options, keyof Filter> & { readonly search: Search } {
  const checked = checkOptions(call, options, spec);
  const {
    state,
    stage,
    prefix,
    key,
    labels,
    step,
    submittedAfter,
    submittedBefore,
    finishedAfter,
    finishedBefore,
    ...others
  } = checked;
  if (spec[STRICT] && options && !isContext(options)) {
    checkValues(call, options, spec, "", now);
    if (typeof options.step === "object") checkValues(call, options.step, STEP, "step.", now);
  }
  // Even a listing refuses these, because it would show the tasks of every tenant.
  for (const [name, value] of Object.entries({ labels, key, prefix })) {
    if (
      value === undefined &&
      typeof options === "object" &&
      options !== null &&
      !isContext(options) &&
      name in options
    )
      throw badValue(Reflect.get(options, name), call, name, "give a value, or leave the option out");
  }
  const given: readonly TaskState[] | undefined = typeof state === "string" ? [state] : state;
  if (stage !== undefined && given?.includes(STATE_OF[stage]) === false) {
    const problem = `a task in the stage ${stage} is ${STATE_OF[stage]}, not ${given.join(" or ")}`;
    throw invalidArgument(`${call}: ${problem}; remove state`);
  }
  const named: TaskStepFilter | undefined = typeof step === "string" ? { name: step } : step;
  const search: Search = {
    states: stage === undefined ? STATES.filter((each) => (given ?? defaultStates).includes(each)) : [STATE_OF[stage]],
    stage,
    prefix: prefix ?? "",
    key,
    labels,
    submitted: spanOf(submittedAfter, submittedBefore),
    finished: spanOf(finishedAfter, finishedBefore),
    step: named && {
      name: named.name,
      state: named.state,
      finished: spanOf(named.finishedAfter, named.finishedBefore),
    },
  };
  return { ...others, search };
}

/** A time that is this many times smaller or larger than the present is a duration, or has another unit. */
const WRONG_UNIT = 100;

function checkValues(call: string, given: object, spec: Spec<object>, path: string, now: number): void {
  for (const name of new Set([...Object.keys(given), ...Object.keys(spec).filter((each) => each in given)])) {
    const value: unknown = Reflect.get(given, name);
    if (!Object.hasOwn(spec, name)) throw unknownOption(name, spec, call, path);
    if (Object.hasOwn(FILTER, name) && (value ?? "") === "") {
      throw badValue(value, call, path + name, "give a value, or leave the option out");
    }
    if (Reflect.get(spec, name) === time) {
      if (Number(value) >= now / WRONG_UNIT && Number(value) <= now * WRONG_UNIT) continue;
      throw badValue(value, call, path + name, "give a time in Unix milliseconds, such as Date.now() - 60_000");
    }
  }
}

function spanOf(after: number | Date | undefined, before: number | Date | undefined): Span | undefined {
  if (after === undefined && before === undefined) return undefined;
  return { after: Number(after ?? Number.NEGATIVE_INFINITY), before: Number(before ?? Number.POSITIVE_INFINITY) };
}

/** An unknown time is in no span. */
export function isWithin(at: number | undefined, span: Span | undefined): boolean {
  return span === undefined || (at !== undefined && at >= span.after && at < span.before);
}

/** Whether it has a condition for which there is no index. */
export function isUnindexed({ key, submitted, finished, step }: Search): boolean {
  return (key ?? submitted ?? finished ?? step) !== undefined;
}

export function isUnfinished(state: TaskState): boolean {
  return state === "blocked" || state === "waiting" || state === "running";
}

/** Returns the narrowest selection that has all matching tasks. */
export function selectionOf({ states, stage }: Search): Selection {
  return stage ?? (states.length === 1 ? states[0] : undefined);
}
