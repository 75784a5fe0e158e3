/** Finds the step that a caller names. Where several steps match, a retry takes the first and a rewind refuses. */
import { invalidArgument, type Rule } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { type Advice, AS_CODE, withAdvice } from "../../format/advice.ts";
import { type Step, stepName } from "../../format/steps/step-format.ts";
import type { StepKind } from "../../format/task/record.ts";

/** A step's name, which means its first occurrence, or a step of the timeline. Without `kind`, any kind matches. */
export type StepSelector = string | { readonly name: string; readonly occurrence?: number; readonly kind?: StepKind };

export type Selector = Exclude<StepSelector, string>;

const MAX_LISTED_NAMES = 20;

export const stepSelector: Rule = (value, call, name) => {
  if (typeof value !== "object" || value === null) return stepName(value, call, name);
  const { name: step, occurrence = 1, kind } = value as Partial<Selector>;
  stepName(step, call, `${name}.name`);
  is.integer(1)(occurrence, call, `${name}.occurrence`);
  if (kind !== undefined) is.oneOf("step", "sleep", "receive", "call")(kind, call, `${name}.kind`);
  return value;
};

export function selectorOf(given: StepSelector): Selector {
  return typeof given === "string" ? { name: given } : given;
}

/** Without `occurrence` or `kind`, any matches. */
export function isSelected(step: Step, { name, occurrence = step.occurrence, kind = step.kind }: Selector): boolean {
  return step.name === name && step.occurrence === occurrence && step.kind === kind;
}

/** @throws QuorateError `INVALID_ARGUMENT` if the task has no such step */
export function selectForRetry(id: string, steps: readonly Step[], from: StepSelector): Step {
  const { name, occurrence = 1, kind } = selectorOf(from);
  const selector = { name, occurrence, ...(kind && { kind }) };
  const found = steps.find((step) => isSelected(step, selector));
  if (found !== undefined) return found;
  const problem = `the task ${id} has no step ${describe(name, kind, occurrence > 1 ? occurrence : undefined)}`;
  if (steps.length > 0) throw refused("task.retry", () => `${problem}: ${useOneOf(steps)}`);
  throw withAdvice(
    invalidArgument(`task.retry: ${problem}: it has no steps, so omit from`),
    (say) => `${problem}: it has no steps, so use ${say.remedy({ action: "retry", id })}`,
  );
}

/** @throws QuorateError `INVALID_ARGUMENT` unless `from` selects exactly one step */
export function selectForRewind(id: string, steps: readonly Step[], from: StepSelector): Step {
  const selector = selectorOf(from);
  const matches = steps.filter((step) => isSelected(step, selector));
  const last = matches.at(-1);
  if (last !== undefined && matches.length === 1) return last;
  const which = describe(selector.name, selector.kind, selector.occurrence);
  if (last !== undefined) {
    throw refused(
      "task.rewind",
      (say) =>
        `the step ${which} is ambiguous, because the task ${id} has ${matches.length} of them: ` +
        `give its occurrence and kind, such as ${say.selector(last)} for the last`,
    );
  }
  const remedy = steps.length === 0 ? "it has no stored steps, so it runs them all anyway" : useOneOf(steps);
  throw refused("task.rewind", () => `the task ${id} has no step ${which}: ${remedy}`);
}

function describe(name: string, kind: StepKind | undefined, occurrence: number | undefined): string {
  return `${JSON.stringify(name)}${kind ? ` of kind ${kind}` : ""}${occurrence ? ` with occurrence ${occurrence}` : ""}`;
}

function useOneOf(steps: readonly Step[]): string {
  const names = [...new Set(steps.map(({ name }) => JSON.stringify(name)))];
  return `use one of ${names.slice(0, MAX_LISTED_NAMES).join(", ")}`;
}

function refused(call: string, message: Advice): Error {
  return withAdvice(invalidArgument(`${call}: ${message(AS_CODE)}`), message);
}
