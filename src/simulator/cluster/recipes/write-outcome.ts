import { QuorateError } from "../../../errors.ts";
import type { Fate } from "./history.ts";

/** What came of a write of the library that was rejected: with any error but one nothing was changed. */
export function fateOf(error: unknown): Fate {
  return error instanceof QuorateError && error.code !== "OUTCOME_UNKNOWN" ? "refused" : "unknown";
}
