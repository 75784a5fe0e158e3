/** Reads the throughput of task types, and their failing steps. */

import { OTHER } from "../../../client/telemetry/attributes.ts";
import { type Activity, type Outcomes, PERIODS, type Period, sumOf } from "../../tasks/format/task/activity.ts";
import {
  type FailingStep,
  failuresOf,
  MAX_FAILING_STEPS,
  recentFailingSteps,
} from "../../tasks/format/task/failing-steps.ts";
import type { Operator } from "../operator.ts";
import { MAX_NAMES, mapBatched, namesOf } from "./names.ts";
import { stepError } from "./step-attempts.ts";

const MAX_STEP_ROWS = 20;

export interface StepFailures extends Pick<FailingStep, "last"> {
  readonly type: string;
  /** Null for the sum of the type's other steps. */
  readonly name: string | null;
  readonly failures: number;
}

export interface FailingStepRow extends StepFailures {
  /** `reason` is read from the task. It is null once the step has succeeded or the task is gone. */
  readonly last: FailingStep["last"] & { readonly reason: string | null };
}

export interface ActivityView<Row = FailingStepRow> {
  readonly bucketMs: number;
  /** Oldest first. The last one is still filling. */
  readonly buckets: readonly Record<"at" | "done" | "failed" | "retried", number>[];
  /** In the last hour, whatever the period. The most frequent come first. */
  readonly failingSteps: { readonly rows: readonly Row[]; readonly count: number };
  /** Set if some task types were left out. */
  readonly isTruncated?: true;
}

export interface ActivityFilter {
  readonly type?: string;
  readonly period: Period;
}

/** Without `type`, it adds up all task types. */
export async function readActivity(input: ActivityFilter, operator: Operator): Promise<ActivityView> {
  const view = await countActivity(input, operator);
  const rows = await Promise.all(view.failingSteps.rows.map((row) => withError(row, operator)));
  return { ...view, failingSteps: { ...view.failingSteps, rows } };
}

export async function withError(row: StepFailures, operator: Operator): Promise<FailingStepRow> {
  const { id, step } = row.last;
  return { ...row, last: { ...row.last, reason: await stepError({ type: row.type, id }, step, operator) } };
}

export async function countActivity(
  { type, period }: ActivityFilter,
  operator: Operator,
): Promise<ActivityView<StepFailures>> {
  const { q, call } = operator;
  const names = type === undefined ? await namesOf("task", operator) : [type];
  const all = await mapBatched(names.slice(0, MAX_NAMES), async (name) => {
    const activity = await q.tasks.type(name).activity(call);
    return { outcomes: activity[period], steps: stepRows(name, activity, q.store.clock.wallClock()) };
  });
  const { bucketMs, buckets: count } = PERIODS[period];
  const first = Math.floor(q.store.clock.wallClock() / bucketMs) - count;
  const buckets = Array.from({ length: count + 1 }, (_, index) => {
    const [done, failed, retried] = all.reduce<Outcomes>(
      (sum, each) => sumOf(sum, each.outcomes[first + index]),
      [0, 0, 0],
    );
    return { at: (first + index) * bucketMs, done, failed, retried };
  });
  const rows = all.flatMap(({ steps }) => steps).sort((a, b) => b.failures - a.failures);
  return {
    bucketMs,
    buckets,
    failingSteps: { rows: rows.slice(0, MAX_STEP_ROWS), count: rows.length },
    ...(names.length > MAX_NAMES && { isTruncated: true as const }),
  };
}

function stepRows(type: string, { steps = [] }: Activity, now: number): StepFailures[] {
  return Array.from(recentFailingSteps(steps, now, MAX_FAILING_STEPS).values(), (step) => ({
    type,
    name: step.name === OTHER ? null : step.name,
    failures: failuresOf(step),
    last: step.last,
  }));
}
