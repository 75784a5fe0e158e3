/**
 * Serializes a handler's result or reported data as JSON. The handler has already done its work, so nothing here
 * throws. As much of the value is stored as JSON and the size limit allow, and any loss causes one warning per handler.
 */

import { isError } from "../../errors.ts";
import { describe } from "./describe.ts";
import { type DateWarning, describeLoss } from "./json.ts";
import { warnOnce } from "./warning.ts";

/** Limits on copying an object graph, such as an HTTP client's response, which references its sockets. */
const MAX_COPIED_VALUES = 200_000;
const MAX_COPIED_DEPTH = 100;

const encoder = new TextEncoder();

/**
 * Returns what `JSON.stringify` returns. Where that throws, a BigInt becomes a decimal string, and a circular reference
 * or a getter that throws is omitted. Above `maxBytes`, the largest fields or else the whole value become null.
 * @param description names the value in the warning: `task "resize": the result`
 */
export function stringifyResult(
  value: unknown,
  description: string,
  maxBytes: number = Infinity,
  dates?: DateWarning & { readonly name: string },
): string | undefined {
  if (value === undefined) return undefined;
  let text: string | undefined;
  try {
    text = JSON.stringify(value);
    const loss = describeLoss(value, dates);
    if (loss !== null) warnLossy(description, `loses data as JSON (${loss}): use plain data`);
  } catch (error) {
    const why = isError(error) ? String(error.message).split("\n")[0] : describe(error);
    warnLossy(description, `is stored only as far as JSON allows (${why}): use plain data`);
    text = JSON.stringify(copy(value, "", [], { values: MAX_COPIED_VALUES }));
  }
  // A UTF-16 code unit takes at most three bytes in UTF-8, so short text need not be encoded to check its size.
  if (text === undefined || 3 * text.length <= maxBytes) return text;
  const bytes = byteLength(text);
  if (bytes <= maxBytes) return text;
  warnTooLarge(description, bytes, maxBytes, "it is stored as null, or with its largest fields set to null");
  return withoutLargestFields(JSON.parse(text), bytes - maxBytes);
}

/** @param consequence what happens in place of storing the value */
export function warnTooLarge(description: string, bytes: number, maxBytes: number, consequence: string): void {
  const message = `${description} has ${bytes} bytes as JSON, limit is ${maxBytes}, so ${consequence}; store the data separately and pass a reference`;
  warnOnce(message, "QUORATE_LOSSY_RESULT", `${description} is too large`);
}

/** Warns once per `description` that a value is not stored as it was given. */
export function warnLossy(description: string, problem: string): void {
  warnOnce(`${description} ${problem}`, "QUORATE_LOSSY_RESULT", description);
}

/**
 * Replaces the largest fields with null until `excessBytes` are saved, and returns the JSON. This keeps small fields,
 * such as the ID that a compensation needs. Returns "null" if the value is an array or a primitive, or cannot be shrunk
 * enough.
 */
function withoutLargestFields(value: unknown, excessBytes: number): string {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return "null";
  const fields = new Map<string, unknown>(Object.entries(value));
  const sizes = Array.from(fields, ([key, field]) => ({ key, bytes: byteLength(JSON.stringify(field)) }));
  for (const { key, bytes } of sizes.sort((a, b) => b.bytes - a.bytes)) {
    fields.set(key, null);
    excessBytes -= bytes - "null".length;
    if (excessBytes <= 0) return JSON.stringify(Object.fromEntries(fields));
  }
  return "null";
}

/** Returns a plain copy of `given` that `JSON.stringify` can serialize without throwing. */
function copy(given: unknown, key: string, ancestors: readonly object[], budget: { values: number }): unknown {
  const toJson = attempt(() => (given as { toJSON?: unknown } | null)?.toJSON);
  const value = typeof toJson === "function" ? attempt(() => toJson.call(given, key)) : given;
  if (typeof value === "bigint") return String(value);
  if (typeof value !== "object" || value === null) return typeof value === "function" ? undefined : value;
  if (ancestors.includes(value) || ancestors.length === MAX_COPIED_DEPTH) return undefined;
  const path = [...ancestors, value];
  return attempt(() => {
    const keys = Array.isArray(value) ? Array.from(value.keys(), String) : Object.keys(value);
    budget.values -= keys.length;
    if (budget.values < 0) return undefined;
    const field = (name: string): unknown => attempt(() => copy(Reflect.get(value, name), name, path, budget));
    return Array.isArray(value) ? keys.map(field) : Object.fromEntries(keys.map((name) => [name, field(name)]));
  });
}

/** Returns undefined if `read` throws, as getters, proxies and `toJSON` can. */
function attempt(read: () => unknown): unknown {
  try {
    return read();
  } catch {
    return undefined;
  }
}

function byteLength(text: string): number {
  return encoder.encode(text).length;
}
