import type { QuorateError } from "../../../errors.ts";
import { CallFailure } from "../channel.ts";
import { storeErrors } from "../errors.ts";
import { classifyFailure } from "./classify-failure.ts";

/**
 * Returns the error for a write that will not be retried: `reason` if the write certainly had no effect, otherwise
 * `OUTCOME_UNKNOWN`.
 *
 * @param reason why the write is abandoned: the failure itself, or the error that ended the call's context
 */
export function writeError(description: string, failure: unknown, reason: QuorateError): QuorateError {
  // A channel should only reject with a `CallFailure`. Any other error leaves the outcome unknown.
  const mayHaveApplied = !(failure instanceof CallFailure) || classifyFailure(failure).mayTakeEffect;
  return mayHaveApplied ? storeErrors.outcomeUnknown(description, reason) : reason;
}
