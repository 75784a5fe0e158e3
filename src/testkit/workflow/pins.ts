/** Decides whether a handler gets what a step's function has just given, or what it gave in the first run. */
import { reasonOf } from "../../client/context/error-message.ts";

/** `at` is the run's `elapsedMs` when the function ended. */
export type Execution = ({ readonly value: unknown } | { readonly thrown: unknown }) & { readonly at: number };
export type Pins = ReadonlyMap<string, readonly Execution[]>;

/** A `transient` step succeeded in the end, in every run. */
export type Unreliability = "transient" | "lasting";

/** Returns the steps that threw in any of these runs without a crash. */
export function unreliableSteps(runs: readonly Pins[]): Map<string, Unreliability> {
  const steps = new Map<string, Unreliability>();
  for (const [step, all] of runs.flatMap((run) => [...run])) {
    const last = all.findLastIndex((each) => "thrown" in each);
    if (last >= 0 && steps.get(step) !== "lasting") steps.set(step, last < all.length - 1 ? "transient" : "lasting");
  }
  return steps;
}

interface StepState {
  /** How often its function has run before. */
  readonly count: number;
  readonly unreliability: Unreliability | undefined;
  /** Whether the crash keeps one of its failures from being stored. */
  readonly losesFailure: boolean;
}

export function pinnedOutcome(actual: Execution, pins: readonly Execution[], step: StepState): Execution {
  const pin = pins[step.count] ?? pins.at(-1) ?? actual;
  if ("value" in actual || step.unreliability === "lasting") return pin;
  if (step.unreliability === undefined) return actual;
  if ("thrown" in pin) return pin;
  // The lost attempt is repeated with its number, so the step may fail once more than in the first run.
  if (step.losesFailure && step.count === pins.length - 1) return actual;
  const reason = reasonOf(actual.thrown);
  return pins.some((each) => "thrown" in each && reasonOf(each.thrown) === reason) ? pin : actual;
}
