/**
 * Pure functions for a saga whose steps differ from those of every running definition, as after a deploy. Its record stays
 * in progress, so that a matching definition of any release resumes it.
 */

import { SagaPlan, type Stage, type Step, stagesOfShape } from "./plan.ts";
import type { SagaRecord } from "./record.ts";

type Plan = SagaPlan<unknown, unknown>;

/** Returns the names of the steps that have a compensation. */
export function compensationsOf({ stages }: Plan): readonly string[] {
  return stages.flatMap(({ steps }) => steps.filter(({ compensate }) => compensate !== null).map(({ name }) => name));
}

/**
 * Returns a plan with the saga's own stages and the current plan's compensations, matched by step name. A compensation that
 * is missing fails, which leaves the saga to an operator.
 */
export function compensationPlan({ shape, compensations }: SagaRecord, current: Plan): Plan {
  const stepOf = (name: string): Step => {
    // A step after the pivot cannot have a compensation, so its lack of one says nothing about the saga's step.
    const found = current.stages.flatMap(({ steps, forward }) => (forward ? [] : steps)).find((s) => s.name === name);
    if (found !== undefined && (found.compensate !== null || compensations?.includes(name) !== true)) return found;
    const fail = (): never => {
      throw new Error(
        `the running definition has no compensation for ${name}: compensate it manually and skip() it, or run a definition with the steps [${shape}] and retry()`,
      );
    };
    const compensate = compensations?.includes(name) === false ? null : fail;
    const once = { attempts: 1, compensateAttempts: 1, retry: {}, compensateRetry: {} };
    return { name, run: fail, compensate, ...once, timeoutMs: Number.POSITIVE_INFINITY };
  };
  const stages = stagesOfShape(shape).map(({ names, forward }): Stage => ({ steps: names.map(stepOf), forward }));
  return new SagaPlan(stages, false);
}

/** Returns the steps that may still need compensation, in the order in which to compensate them. */
export function stepsToUndo({ shape, steps, compensations }: SagaRecord): readonly string[] {
  return namesOf(shape)
    .reverse()
    .filter((name) => {
      const step = Object.hasOwn(steps, name) ? steps[name] : undefined;
      if (step === undefined || step.run === "refused" || compensations?.includes(name) === false) return false;
      return step.undo !== "done" && step.undo !== "skipped";
    });
}

/** Returns the steps that have not completed, in order. */
export function stepsToRun({ shape, steps }: SagaRecord): readonly string[] {
  return namesOf(shape).filter((name) => steps[name]?.run !== "done");
}

/** Describes how the saga's shape differs from the shapes of the running definitions. */
export function describeMismatch(type: string, shape: string, running: readonly string[]): string {
  const [current] = running;
  if (current === undefined) return `no running process defines ${JSON.stringify(type)}`;
  const [before, after] = [namesOf(shape), namesOf(current)];
  const changes = Object.entries({
    added: after.filter((name) => !before.includes(name)),
    removed: before.filter((name) => !after.includes(name)),
  }).flatMap(([change, names]) => (names.length === 0 ? [] : [`${change} ${names.join(", ")}`]));
  const change = changes.join("; ") || "the order, grouping or pivot changed";
  return `no running definition of ${JSON.stringify(type)} has the saga's steps: one has [${current}] (${change})`;
}

export function describeRestore(shape: string): string {
  return shape === "" ? "start a process that defines it" : `run a definition with the steps [${shape}]`;
}

function namesOf(shape: string): string[] {
  return stagesOfShape(shape).flatMap(({ names }) => names);
}
