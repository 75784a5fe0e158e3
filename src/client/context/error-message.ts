import { innerErrorsOf, isError } from "../../errors.ts";
import { withholdCredentials } from "../../shared/arguments/error-filters.ts";

/**
 * The maximum length of an error description, in characters. It is short enough for the description to be stored in the
 * record of a failed piece of work.
 */
const MAX_LENGTH = 4_096;

/** Describes any thrown value for storage or logging. The result is never empty, and is truncated to `MAX_LENGTH`. */
export function reasonOf(thrown: unknown): string {
  return truncate(stringify(thrown) || placeholder(thrown));
}

/** Like `reasonOf`, but omits the name of the error class. */
export function messageOf(thrown: unknown): string {
  if (!isError(thrown)) return reasonOf(thrown);
  try {
    // For a host with several addresses, Node throws an AggregateError with an empty message.
    const errors = (innerErrorsOf(thrown) ?? []) as unknown[];
    const message: unknown = thrown.message === "" ? errors.map(messageOf).join("; ") : thrown.message;
    return typeof message !== "string" || message === "" ? reasonOf(thrown) : truncate(message);
  } catch {
    // `errors` was not an array. Some validation libraries use that property for other data.
    return reasonOf(thrown);
  }
}

function stringify(thrown: unknown): string {
  try {
    // Objects other than errors are shown as JSON, because `String` usually returns "[object Object]" for them.
    if (typeof thrown !== "object" || thrown === null || isError(thrown)) return String(thrown);
    const json: string | undefined = JSON.stringify(thrown);
    // A replacer in the first pass would cut the cycles of a client's objects, and so print what they reference.
    return json === undefined ? "" : JSON.stringify(JSON.parse(json), withholdCredentials);
  } catch {
    return placeholder(thrown);
  }
}

function placeholder(thrown: unknown): string {
  return `a thrown ${typeof thrown} with no printable message`;
}

function truncate(text: string): string {
  return text.length > MAX_LENGTH ? `${text.slice(0, MAX_LENGTH - 1)}…` : text;
}
