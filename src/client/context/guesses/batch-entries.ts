/**
 * Guesses from their shape whether the entries that a batch handler returns come from `Promise.allSettled`. The explicit
 * form is `complete()` or `fail()` of each item.
 *
 * A result that is taken for a rejection is retried, and its reason is stored as the error. A rejection that is taken for a
 * result is stored whole. A message stores no result, so in doubt it is retried.
 */
import { isError } from "../../../errors.ts";

type Entry = PromiseSettledResult<unknown>;

export interface GuessedEntries {
  readonly entries: readonly Entry[];
  /** Whether the handler may have meant something else. */
  readonly isDoubtful: boolean;
}

/** @param awaited the outcome of awaiting each entry */
export function unwrapSettled(awaited: readonly Entry[], storesResults: boolean): GuessedEntries {
  const values = awaited.flatMap((entry) => (entry.status === "fulfilled" ? [entry.value] : []));
  const settled = values.filter(looksSettled);
  if (settled.length === 0) return { entries: awaited, isDoubtful: false };
  const results = values.filter(
    (value) => value !== undefined && value !== null && !isError(value) && !looksSettled(value),
  );
  const hasOwnStatus = results.some((result) => typeof Object(result).status === "string");
  const hasErrors = values.length < awaited.length || values.some(isError);
  const mayBeResults = settled.every((entry) => entry.status === "rejected" && !isError(entry.reason));
  const areResults = storesResults && mayBeResults && (hasOwnStatus || (results.length > 0 && !hasErrors));
  const unwrap = (entry: Entry): Entry =>
    entry.status === "fulfilled" && looksSettled(entry.value) ? entry.value : entry;
  return { entries: areResults ? awaited : awaited.map(unwrap), isDoubtful: mayBeResults || hasOwnStatus };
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
