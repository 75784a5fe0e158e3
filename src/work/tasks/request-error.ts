/** The errors of `TaskHandle.request` that have properties of their own. */
import { QuorateError } from "../../errors.ts";

/** A refusal with the handler's `reason`, or an unknown outcome with the `requestId` to repeat. `code` tells them apart. */
export type TaskRequestError =
  | (QuorateError & { readonly code: "REQUEST_REFUSED"; readonly reason: string })
  | (QuorateError & { readonly code: "OUTCOME_UNKNOWN"; readonly requestId: string });

/**
 * Whether `error` is a `REQUEST_REFUSED` or `OUTCOME_UNKNOWN` of `TaskHandle.request`. It is false for that method's other
 * errors, and for the unknown outcome of any other call.
 *
 * @example
 * ```ts
 * if (isRequestError(error) && error.code === "REQUEST_REFUSED") console.log(error.reason);
 * ```
 */
export function isRequestError(error: unknown): error is TaskRequestError {
  if (!(error instanceof QuorateError)) return false;
  return error.code === "REQUEST_REFUSED" || (error.code === "OUTCOME_UNKNOWN" && "requestId" in error);
}
