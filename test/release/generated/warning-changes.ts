/** The only ways in which the warnings of a generated program may differ from those of a release. */
import type { History } from "./history.ts";
import type { Library } from "./library.ts";

/** The codes that the tree may give where the latest release does not. Each needs a line in the changelog. */
const ADDED = ["QUORATE_STEP_SKIPPED"];
const ADDED_IN_0_5 = [
  "QUORATE_AMBIGUOUS_CALLER",
  "QUORATE_EFFECT_DROPPED",
  "QUORATE_ONLY_ATTEMPT_REQUEUED",
  "QUORATE_STEP_REUSED",
];

export function mayAppear({ isLegacy }: Library, code: string): boolean {
  return ADDED.includes(code) || (isLegacy === true && ADDED_IN_0_5.includes(code));
}

/**
 * Release 0.4 reports a changed path whenever a retry keeps a later step, even one that the handler reaches again. That
 * warning is still due, under a newer code, if the step may have been a compensation.
 */
export function mayVanish({ isLegacy }: Library, code: string, onTree: History): boolean {
  if (!isLegacy || code !== "QUORATE_CHANGED_PATH" || onTree.retries.length === 0) return false;
  return (
    !skipsCompensation(onTree) || onTree.warnings.some((each) => /^QUORATE_STEP_(SKIPPED|REUSED)$/.test(each.code))
  );
}

/** Whether a task has succeeded without a step that had followed other work, and that its retries have kept. */
function skipsCompensation(history: History): boolean {
  const { results, calls, runs } = history;
  return history.ofKind(results, "step", "call").some((result) => {
    const { at, run } = result;
    const last = runs.findLast(({ scope }) => scope === run.scope);
    if (last?.end === undefined || last.end.by === "throw" || history.mayBeDiscarded(result, last.time)) return false;
    const calledAt = calls.find((call) => call.at === at)?.time ?? 0;
    return (
      results.some((each) => each.run.scope === run.scope && each.value !== null && each.time < calledAt) &&
      !calls.some((call) => call.run === last && call.at === at)
    );
  });
}
