import type { QuorateError } from "../../../errors.ts";
import { CallFailure } from "../channel.ts";
import { storeErrors } from "../errors.ts";
import { classifyFailure } from "./classify-failure.ts";

/**
 * What the caller of a write is told when an attempt failed for good: that it had no effect, and why, or that nobody
 * knows.
 *
 * @param why the reason to give up: the failure itself, or that the call is over
 */
export function writeError(description: string, failure: unknown, reason: QuorateError): QuorateError {
  // What a channel never should reject with says nothing about the request.
  const mayHaveApplied = !(failure instanceof CallFailure) || classifyFailure(failure).mayTakeEffect;
  return mayHaveApplied ? storeErrors.outcomeUnknown(description, reason) : reason;
}
