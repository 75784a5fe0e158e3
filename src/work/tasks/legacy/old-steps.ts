/** Interprets the steps and message IDs that earlier releases have stored. */
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { Step } from "../format/steps/step-format.ts";
import { descendantsOf, triggersOf } from "../format/steps/step-order.ts";

/** Adds `after` to the steps of releases before 0.5, where only one result can have led to the step. */
export function withTriggers(steps: readonly Step[]): Step[] {
  const results = steps.flatMap(({ started, finished }) => (finished === undefined ? [] : [{ started, finished }]));
  results.sort((a, b) => a.finished - b.finished);
  let count = 0;
  return steps.map((step) => {
    while ((results[count]?.finished ?? step.started) < step.started) count++;
    const [previous, last] = [results[count - 2], results[count - 1]];
    const isCertain = last !== undefined && (previous?.finished ?? 0) < last.started;
    return step.after === undefined && isCertain ? { ...step, after: last.finished } : step;
  });
}

/**
 * Up to release 0.10, a step's snooze reached the handler. It is the only result that steps can follow without it being
 * stored. Its step runs again before they are reached.
 */
export function stepsAfterSnooze(steps: readonly Step[]): ReadonlySet<Step> {
  const positions = new Set(steps.map(({ finished }) => finished));
  const roots = steps.filter(({ after = 0, isDetached }) => after > 0 && !positions.has(after) && !isDetached);
  const [first] = roots;
  if (first === undefined) return new Set();
  const isOpen = steps.some(({ kind, state, startedIn, generation }) =>
    state === "reset" ? startedIn === generation : kind === "step" && state === "waiting",
  );
  // Until then, a join can also depend on it.
  if (isOpen) return new Set(steps.filter(({ started }) => started >= first.started));
  return new Set([...roots, ...descendantsOf(roots, triggersOf(steps))]);
}

/** Whether the value of a message ID lacks the message's number, which earlier releases do not store. */
export function isUnnumbered(stored: ByteString): boolean {
  return stored === "";
}
