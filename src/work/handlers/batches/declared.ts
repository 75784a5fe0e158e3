/** The `batch` option, which declares a batch handler in a worker module or a Nest decorator. */
import { checkOptions, pick, type Rule, rule } from "../../../shared/arguments/check.ts";
import { BATCH, type BatchOptions } from "./options.ts";

export const batchOption: Rule = rule(
  "an object such as { size: 100 }",
  (value) => typeof value === "object" && !Array.isArray(value),
);

/**
 * Returns the options in `batch` together with the worker's options beside it, or null for a single handler.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function declaredBatch(
  call: string,
  options: BatchOptions & { readonly batch?: BatchOptions },
): BatchOptions | null {
  if (options.batch === undefined) return null;
  return checkOptions(`${call}: batch`, { ...pick<BatchOptions>(options, BATCH), ...options.batch }, BATCH);
}
