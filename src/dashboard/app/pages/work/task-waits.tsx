/** Describes what a suspended task waits for. */

import type { ReactNode } from "react";
import type { TaskReference, TaskWait } from "../../../../index.ts";
import type { StepAttempts } from "../../../../work/operations.ts";
import { href, Time } from "../../components/index.ts";

const NOUNS: Record<TaskWait["kind"], string> = {
  step: "backoff of step",
  sleep: "sleep",
  receive: "message",
  call: "child",
};
/** The library lists at most this many. */
const MAX_WAITS = 16;

/** A call without a child is a group's `settled()`. */
function describeWait(wait: TaskWait): TaskWait & { readonly noun: string } {
  if (wait.kind !== "call" || wait.child !== undefined) return { ...wait, noun: NOUNS[wait.kind] };
  return { ...wait, noun: "group", name: wait.name.replace(/^settled: /, "") };
}

export function TaskLink({ task: { type, id }, label }: { task: TaskReference; label?: string }): ReactNode {
  return (
    <a href={href("tasks", { type, id })} title={`${type} ${id}`}>
      <bdi>{label ?? `${type} ${id}`}</bdi>
    </a>
  );
}

export function Waits({ waits }: { waits: readonly TaskWait[] }): ReactNode {
  return (
    <ul className="waits">
      {[...waits.map(describeWait).entries()].map(([index, { kind, noun, name, dueAt, child }]) => (
        <li key={index}>
          {noun} <strong>{child ? <TaskLink task={child} label={name} /> : <bdi>{name}</bdi>}</strong>
          {dueAt !== undefined && (
            <span className="muted">
              , {kind === "sleep" || kind === "step" ? "ends" : "times out"} <Time ms={dueAt} />
            </span>
          )}
        </li>
      ))}
      {waits.length >= MAX_WAITS && <li className="muted">The timeline has any further waits.</li>}
    </ul>
  );
}

/** A step's own attempts do not count as its task's. */
export function attemptsOf({ attempts, failingStep }: StepAttempts & { readonly attempts?: number }): ReactNode {
  if (failingStep === undefined) return attempts;
  return (
    <span className="step-attempts">
      {failingStep.failures} of step <bdi>{failingStep.name}</bdi>
      {(attempts ?? 0) > 0 && `, ${attempts} of the task`}
    </span>
  );
}

export function hasStepBackoff(waits: readonly TaskWait[] | undefined): boolean {
  return waits?.some(({ kind }) => kind === "step") ?? false;
}

/** A full list may leave out a step. */
export function mayHaveStepBackoff(waits: readonly TaskWait[] | undefined): boolean {
  return hasStepBackoff(waits) || waits?.length === MAX_WAITS;
}

/** Returns one line for a list of tasks. */
export function summarizeWaits(waits: readonly TaskWait[]): string {
  return `for ${waits
    .map(describeWait)
    .map(({ noun, name }) => `${noun} ${name}`)
    .join(", ")}`;
}
