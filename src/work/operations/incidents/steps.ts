/** Finds the steps that keep failing. */

import type { Operator } from "../operator.ts";
import { countActivity, type StepFailures, withError } from "../views/activity.ts";
import { MAX_NAMES } from "../views/names.ts";
import { stepAttempts, waitsNamed } from "../views/step-attempts.ts";
import { causeOf, type Result } from "./result.ts";

const MIN_STEP_FAILURES = 3;
const RECENT_FAILURE_MS = 300_000;

export async function checkSteps(operator: Operator): Promise<Result> {
  const { failingSteps, isTruncated } = await countActivity({ period: "hour" }, operator);
  const frequent = failingSteps.rows.filter(({ failures }) => failures >= MIN_STEP_FAILURES);
  const isFailing = await Promise.all(frequent.map((row) => isStillFailing(row, operator)));
  const failing = await Promise.all(
    frequent.filter((_, index) => isFailing[index]).map((row) => withError(row, operator)),
  );
  const findings = failing.map(({ type, name, failures, last }) => ({
    subject: `Step ${name ?? last.step} of ${type}`,
    problem: name === null ? "is failing" : `has failed ${failures} times in the last hour`,
    count: failures,
    cause: causeOf(last.reason),
    remedy: "Fix the cause. A task that still retries the step continues by itself, and a failed one needs a retry.",
    params: { type, id: last.id },
    // A filter needs the exact name, so there is none for a row such as `ship *`.
    ...(last.step === (name ?? last.step) &&
      !last.step.includes("*") && {
        lists: {
          "Tasks that retry it": { type, step: last.step, stepState: "waiting" },
          "Failed tasks": { type, state: "failed", step: last.step, stepState: "failed" },
        },
      }),
  }));
  if (isTruncated) return { findings, unknown: `only the first ${MAX_NAMES} task types were read` };
  const hasMore = frequent.length === failingSteps.rows.length && failingSteps.count > frequent.length;
  return { findings, unknown: hasMore ? `only the ${frequent.length} that fail most often were read` : null };
}

/** The counts cover an hour, so the task with the latest failure tells whether the step has recovered. */
async function isStillFailing({ type, last: { id, step, at } }: StepFailures, operator: Operator): Promise<boolean> {
  const { q, call } = operator;
  const { failingStep } = await stepAttempts({ type, id }, await waitsNamed({ type, id }, step, operator), operator);
  if (failingStep !== undefined) return true;
  if (q.store.clock.wallClock() - at > RECENT_FAILURE_MS) return false;
  // An ID sorts before all others that start with it.
  const { tasks } = await q.tasks.type(type).page({ ...call, prefix: id, limit: 1 });
  return tasks.some((task) => task.id === id && task.state === "failed");
}
