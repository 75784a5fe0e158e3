/** Tells the worker that the function of a step has failed. A replay calls no function, so it reports nothing. */
import { reasonOf } from "../../../../client/context/error-message.ts";
import type { Step } from "../../format/steps/step-format.ts";
import type { StepCalls, StepHost } from "../run-parts.ts";
import type { StepFunction } from "./step-functions.ts";

/** @param step as it was before the failure */
export function reportFailure(
  { parts, host, isClosed }: Pick<StepCalls, "parts" | "isClosed"> & { readonly host: Pick<StepHost, "signal"> },
  step: Step,
  { isCleanup }: StepFunction,
  error: unknown,
  willRetry: boolean,
): void {
  // The error of an aborted function, as in a shutdown, says nothing about the step.
  if (isClosed || (isCleanup !== true && host.signal.aborted)) return;
  parts.onStepFailed?.({
    type: parts.typeContext.type,
    id: parts.delivery.value.id,
    step: step.name,
    attempt: (step.failures ?? 0) + 1,
    reason: reasonOf(error),
    error,
    willRetry,
  });
}
