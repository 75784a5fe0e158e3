/** Compares the plan of a rewind with the dry run that its caller has checked. */
import { type Rule, rule } from "../../../../shared/arguments/check.ts";
import { refusal } from "../../format/advice.ts";
import type { RewindReport } from "./rewind-plan.ts";

export interface DryRun extends RewindReport {
  /** Set by a dry run if the task is unfinished and not suspended. A step that is running then repeats without being listed. */
  readonly mayBeRunning?: true;
}

const LISTS = ["steps", "messages", "children"] as const;

const isList = (value: unknown): boolean =>
  Array.isArray(value) && value.every((item) => typeof item === "object" && item !== null);

export const dryRunResult: Rule = rule("the result of a dry run", (value) =>
  LISTS.every((name) => isList(Object(value)[name])),
);

function itemsOf({ steps, messages, children }: RewindReport): string[] {
  const quote = JSON.stringify;
  return [
    ...steps.map(
      ({ kind, name, occurrence }) => `the ${kind} ${quote(name)}${occurrence > 1 ? ` #${occurrence}` : ""}`,
    ),
    ...messages.map(
      ({ name, id, received }) => `the ${received ? "received" : "pending"} message ${quote(name)} (ID ${quote(id)})`,
    ),
    ...children.map(({ type, id }) => `the child ${quote(id)} of type ${quote(type)}`),
  ];
}

function differenceOf(expected: DryRun, actual: DryRun): string | undefined {
  const [before, now] = [itemsOf(expected), itemsOf(actual)];
  const [listed, affected] = [new Set(before), new Set(now)];
  const added = now.find((item) => !listed.has(item));
  if (added !== undefined) return `it would also affect ${added}`;
  const dropped = before.find((item) => !affected.has(item));
  if (dropped !== undefined) return `it would no longer affect ${dropped}`;
  return actual.mayBeRunning && !expected.mayBeRunning ? "the task has resumed, and may be running a step" : undefined;
}

/** @throws QuorateError `FAILED_PRECONDITION` if the rewind would do anything else than `expected` says */
export function requireExpected(id: string, expected: DryRun | undefined, actual: DryRun): void {
  const difference = expected && differenceOf(expected, actual);
  if (difference === undefined) return;
  throw refusal(() => `the task ${id} was not rewound, because ${difference}: check a new dry run`);
}
