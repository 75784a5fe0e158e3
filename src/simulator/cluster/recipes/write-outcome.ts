import { QuorateError } from "../../../errors.ts";
import type { WriteOutcome } from "./history.ts";

/** What came of a write of the library that was rejected: with any error but one nothing was changed. */
export function outcomeOfError(error: unknown): WriteOutcome {
  return error instanceof QuorateError && error.code !== "OUTCOME_UNKNOWN" ? "refused" : "unknown";
}
