/**
 * Tells a codec's output from plain JSON, which is stored in the same places (`docs/internals/markers.md`):
 *
 *     {"$quorate.text": "<text>"}      {"$quorate.bytes": "<base64>"}       a codec's output
 *     {"$quorate.text": "…", "$quorate.escaped": "+"}                       plain JSON of that shape
 *
 * Plain JSON that already looks escaped gets another "+". Every release reads an object with two keys as plain JSON.
 */

import { keyIdOf } from "../../../client/kv/encryption.ts";

export const TEXT = "$quorate.text";
export const BYTES = "$quorate.bytes";
const ESCAPED = "$quorate.escaped";
/** The JSON of every value that needs escaping starts with this. */
export const RESERVED_JSON_PREFIX = '{"$quorate.';

export type Wrapped = { readonly [TEXT]: string } | { readonly [BYTES]: string };
type Fields = Readonly<Record<string, unknown>>;

const undecoded = new WeakSet<object>();

/** Whether a stored value is a codec's output. For a value that has been read, use `isUndecoded`. */
export function isEncoded(stored: unknown): stored is Wrapped {
  return escapesOf(stored) === "";
}

/** Returns undefined unless a stored value is encrypted. */
export function ciphertextOf(stored: unknown): string | undefined {
  return isEncoded(stored) && TEXT in stored && keyIdOf(stored[TEXT]) !== undefined ? stored[TEXT] : undefined;
}

/** Returns the stored form of plain JSON, which is the value itself unless its JSON has a reserved shape. */
export function escapeValue(value: unknown): unknown {
  if (typeof value !== "object" || value === null || !(TEXT in value || BYTES in value || "toJSON" in value)) {
    return value;
  }
  // `toJSON`, or a field that JSON omits, can give the shape to a value that lacks it.
  const text: string | undefined = JSON.stringify(value);
  if (text?.startsWith(RESERVED_JSON_PREFIX) !== true) return value;
  const copy = JSON.parse(text) as Fields;
  const escapes = escapesOf(copy);
  return escapes === undefined ? value : { ...copy, [ESCAPED]: `${escapes}+` };
}

export function unescapeValue(stored: unknown): unknown {
  const escapes = escapesOf(stored);
  if (escapes === undefined || escapes === "") return stored;
  if (escapes !== "+") return { ...(stored as Fields), [ESCAPED]: escapes.slice(1) };
  const { [ESCAPED]: _, ...value } = stored as Fields;
  return value;
}

/** Returns what a caller gets in place of a value that cannot be decoded. */
export function leaveUndecoded(stored: unknown): unknown {
  if (isEncoded(stored)) undecoded.add(stored);
  return unescapeValue(stored);
}

/** Whether this very object comes from `leaveUndecoded`. Its shape says nothing, because a user's value can have it too. */
export function isUndecoded(value: unknown): value is Wrapped {
  return isEncoded(value) && undecoded.has(value);
}

/** Returns "" for an envelope, the signs of an escaped value, and undefined for any other. */
function escapesOf(value: unknown): string | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  const { [TEXT]: text, [BYTES]: bytes, [ESCAPED]: escapes } = value as Fields;
  if (typeof (text ?? bytes) !== "string") return undefined;
  const { length } = Object.keys(value);
  if (length === 1) return "";
  return length === 2 && typeof escapes === "string" && /^\++$/.test(escapes) ? escapes : undefined;
}
