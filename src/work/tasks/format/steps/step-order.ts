/** Which result has led to each stored step. */
import type { Step } from "./step-format.ts";

/**
 * Returns the step whose result the handler had got last when it called each step. A trigger always starts first.
 * @param steps in the order of their starts
 */
export function triggersOf(steps: readonly Step[]): Map<Step, Step> {
  const byPosition = new Map<number | undefined, Step>();
  for (const step of steps) {
    for (const position of [step.finished ?? [], step.failedAt ?? []].flat()) byPosition.set(position, step);
  }
  const triggers = new Map<Step, Step>();
  for (const step of steps) {
    const trigger = byPosition.get(step.after);
    if (trigger !== undefined && firstStartOf(trigger) < firstStartOf(step)) triggers.set(step, trigger);
  }
  return triggers;
}

/** A step that `retry()` has repeated has a new start, but had started before its first failure. */
export function firstStartOf({ started, firstStarted = started }: Step): number {
  return firstStarted;
}

/** The steps that first started after this position may depend on the step. */
export function endOf({ started, finished = started }: Step): number {
  return finished;
}

/** Whether a step was discarded and has not started again. Its position is then that of an earlier run. */
export function isUnplaced({ state, startedIn, generation }: Step): boolean {
  return state === "reset" && startedIn !== generation;
}

/** Returns the steps that the results of `roots` have led to, directly or through others. */
export function descendantsOf(roots: Iterable<Step>, triggers: ReadonlyMap<Step, Step>): Set<Step> {
  const [sources, descendants] = [new Set(roots), new Set<Step>()];
  for (const [step, trigger] of [...triggers].sort(([a], [b]) => firstStartOf(a) - firstStartOf(b))) {
    if (sources.has(trigger) || descendants.has(trigger)) descendants.add(step);
  }
  return descendants;
}
