/** Escaping functions for templates. They prevent a value from being interpreted as syntax in the generated file. */
import { createHash } from "node:crypto";
import { describe } from "../../shared/arguments/describe.ts";

/** Matches text that needs no quotes in nginx or HAProxy. */
const PLAIN_WORD = /^[\w.:/@,=+*[\]-]+$/;
const MAX_IDENTIFIER_LENGTH = 255;
const HASH_DIGITS = 24;
const HASH_SUFFIX = new RegExp(`__[0-9a-f]{${HASH_DIGITS}}$`);

/**
 * Converts text to a name that contains only `A-Z a-z 0-9 _ . : -`. If the text has to be changed, a hash is appended,
 * so that distinct inputs stay distinct.
 */
export function identifier(text: string): string {
  const name = text.slice(0, MAX_IDENTIFIER_LENGTH).replace(/[^\w.:-]/g, "_");
  if (name === text && name !== "" && !HASH_SUFFIX.test(name)) return name;
  return `${name}__${createHash("sha256").update(text).digest("hex").slice(0, HASH_DIGITS)}`;
}

/**
 * Quotes text as one argument of an nginx directive.
 * @throws TypeError if the text contains `$` or NUL, which nginx cannot escape
 */
export function quoteNginx(text: string): string {
  if (PLAIN_WORD.test(text)) return text;
  if (text.includes("$") || text.includes("\0")) {
    throw new TypeError(`nginx has no escape for the $ or NUL in ${describe(text)}: remove it from the value`);
  }
  return doubleQuoted(text);
}

/**
 * Quotes text as one argument of an HAProxy keyword.
 * @throws TypeError if the text is empty or contains NUL
 */
export function quoteHaproxy(text: string): string {
  if (PLAIN_WORD.test(text)) return text;
  if (text === "" || text.includes("\0")) {
    throw new TypeError(`HAProxy cannot take ${describe(text)} as an argument: use a non-empty value without NUL`);
  }
  return doubleQuoted(text);
}

function doubleQuoted(text: string): string {
  return `"${text
    .replace(/["$\\]/g, "\\$&")
    .replaceAll("\n", "\\n")
    .replaceAll("\r", "\\r")}"`;
}
