/**
 * Guesses from their shape whether the entries that a batch handler returns come from `Promise.allSettled`. The explicit
 * form is `complete()` or `fail()` of each item.
 *
 * A result that is taken for a rejection is retried, and its reason is stored as the error. A rejection that is taken for a
 * result is stored whole. A message stores no result, so its entry is never taken for one. A reason that is a string is
 * typical of a result, so that entry is retried only if a `fulfilled` one is beside it.
 */
import { isError } from "../../../errors.ts";

type Entry = PromiseSettledResult<unknown>;

/** An entry that may be a result or a rejection. Its item must be neither done nor retried. */
export interface AmbiguousEntry {
  readonly status: "ambiguous";
  readonly reason: string;
}

/** @param awaited the outcome of awaiting each entry */
export function unwrapSettled(awaited: readonly Entry[], storesResults: boolean): readonly (Entry | AmbiguousEntry)[] {
  const values = awaited.flatMap((entry) => (entry.status === "fulfilled" ? [entry.value] : []));
  const settled = values.filter(looksSettled);
  if (settled.length === 0) return awaited;
  const results = values.filter(
    (value) => value !== undefined && value !== null && !isError(value) && !looksSettled(value),
  );
  const hasOwnStatus = results.some((result) => typeof Object(result).status === "string");
  const hasErrors = values.length < awaited.length || values.some(isError);
  const mayBeResults = settled.every((entry) => entry.status === "rejected" && !isError(entry.reason));
  const areResults = storesResults && mayBeResults && (hasOwnStatus || (results.length > 0 && !hasErrors));
  if (areResults) return awaited;
  const hasFulfilled = settled.some(({ status }) => status === "fulfilled");
  return awaited.map((entry) => {
    if (entry.status !== "fulfilled" || !looksSettled(entry.value)) return entry;
    const { value } = entry;
    const isAmbiguous = !hasFulfilled && value.status === "rejected" && typeof value.reason === "string";
    return isAmbiguous ? { status: "ambiguous", reason: value.reason } : value;
  });
}

function looksSettled(value: unknown): value is Entry {
  if (typeof value !== "object" || value === null || !("status" in value)) return false;
  const other = value.status === "fulfilled" ? "value" : value.status === "rejected" ? "reason" : null;
  return other !== null && other in value && Object.keys(value).length === 2;
}

/** `batchItemFailures` is how AWS Lambda's handlers report them. The items fail, and so can be retried or replayed. */
export function mayListFailures(value: unknown): boolean {
  return value instanceof Map || value instanceof Set || "batchItemFailures" in Object(value);
}
