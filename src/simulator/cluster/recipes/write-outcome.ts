import { QuorateError } from "../../../errors.ts";
import type { WriteOutcome } from "./history.ts";

/**
 * Classifies a failed library write. A `QuorateError` other than OUTCOME_UNKNOWN guarantees that nothing was changed.
 */
export function outcomeOfError(error: unknown): WriteOutcome {
  return error instanceof QuorateError && error.code !== "OUTCOME_UNKNOWN" ? "refused" : "unknown";
}
