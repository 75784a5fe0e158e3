/** Converts the arguments of `task.log()` to text. */

import { reasonOf } from "../../../../client/context/error-message.ts";
import { innerErrorsOf, isError } from "../../../../errors.ts";

const MAX_ERRORS = 12;
/** An error and its causes share this many characters, so that a long stack does not push a cause out of the line. */
const SHARED_LENGTH = 3_200;

export function logTextOf(value: unknown): string {
  const replace = (_: string, each: unknown): unknown =>
    typeof each === "bigint" ? String(each) : isError(each) ? withCauses(each, reasonOf).join("; ") : each;
  try {
    if (isError(value)) return withCauses(value, stackOf).join("\n");
    const isObject: boolean = typeof value === "object";
    return isObject ? JSON.stringify(value, replace) : String(value);
  } catch (error) {
    return `[not JSON: ${reasonOf(error)}]`;
  }
}

function stackOf(value: unknown): string {
  return isError(value) && typeof value.stack === "string" ? value.stack : reasonOf(value);
}

/** Describes an error, its causes and the inner errors of aggregates, depth first. */
function withCauses(error: Error, describe: (value: unknown) => string): readonly string[] {
  const texts: string[] = [];
  const seen = new Set<Error>();
  let hasMore = false;
  const visit = (label: string, read: () => unknown): void => {
    try {
      const value = read();
      if (value === undefined) return;
      hasMore = texts.length >= MAX_ERRORS;
      if (hasMore) return;
      const isRepeated = isError(value) && seen.has(value);
      texts.push(label + (isRepeated ? `[repeated] ${reasonOf(value)}` : describe(value)));
      if (isRepeated || !isError(value)) return;
      seen.add(value);
      visit("Caused by: ", () => value.cause);
      const errors = innerErrorsOf(value);
      if (!Array.isArray(errors)) return;
      for (const [at, inner] of errors.slice(0, MAX_ERRORS).entries()) {
        visit(`Inner error ${at + 1} of ${errors.length}: `, () => inner);
      }
    } catch (thrown) {
      // A getter or a proxy threw.
      texts.push(`${label}[unreadable: ${reasonOf(thrown)}]`);
    }
  };
  visit("", () => error);
  if (texts.length === 1) return texts;
  const share = Math.floor(SHARED_LENGTH / texts.length);
  const shorten = (text: string): string =>
    text.length <= share ? text : `${text.slice(0, share)} [${text.length - share} characters dropped]`;
  const kept = texts.join("").length <= SHARED_LENGTH ? texts : texts.map(shorten);
  return hasMore ? [...kept, "[further errors dropped]"] : kept;
}
