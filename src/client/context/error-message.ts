import { isError } from "../../errors.ts";

/** Longer than what people read; and short enough to be written beside what it is about. Characters. */
const LONGEST = 4_096;

/** Why something failed, as it is kept for others, never empty. Programs throw anything, and errors may quote whole pages. */
export function reasonOf(thrown: unknown): string {
  return cut(inWords(thrown) || speechless(thrown));
}

/** `reasonOf` without the kind of error. */
export function messageOf(thrown: unknown): string {
  if (!isError(thrown)) return reasonOf(thrown);
  try {
    // Node says of a host with several addresses only why each of them failed.
    const { errors = [] } = thrown as Partial<AggregateError>;
    const message: unknown = thrown.message === "" ? errors.map(messageOf).join("; ") : thrown.message;
    return typeof message !== "string" || message === "" ? reasonOf(thrown) : cut(message);
  } catch {
    // Validation libraries put other things in `errors`.
    return reasonOf(thrown);
  }
}

function inWords(thrown: unknown): string {
  try {
    // What is no error seldom has words of its own: "[object Object]" helps nobody.
    if (typeof thrown !== "object" || thrown === null || isError(thrown)) return String(thrown);
    const json: string | undefined = JSON.stringify(thrown);
    return json ?? "";
  } catch {
    return speechless(thrown);
  }
}

function speechless(thrown: unknown): string {
  return `a thrown ${typeof thrown} with no printable message`;
}

function cut(words: string): string {
  return words.length > LONGEST ? `${words.slice(0, LONGEST - 1)}…` : words;
}
