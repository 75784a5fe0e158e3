/** Writes a decoded value as JSON, in the forms that the CLI shows, but either whole or not at all. */

import { isError } from "../../../errors.ts";
import { shownForm } from "../../../shared/arguments/classes.ts";
import { isPlainObject, tagOf } from "../../../shared/arguments/describe.ts";
import { fieldsOfError } from "../../../shared/arguments/error-fields.ts";
import { ApiError } from "./errors.ts";

/** Repeated references and sparse arrays can make the JSON far larger than the stored value. */
const MAX_LENGTH = 32 * 2 ** 20;
const LENGTH_PER_VALUE = 4;

/** @throws ApiError `NOT_JSON` */
export function wholeJson(root: unknown): string {
  let length = 0;
  function replace(this: Readonly<Record<string, unknown>>, key: string, afterToJson: unknown): unknown {
    const original = shownForm(this[key]);
    const value = convert(original, Object.is(original, this[key]) ? afterToJson : resolved(original));
    if (!Array.isArray(this)) length += key.length + LENGTH_PER_VALUE;
    if (typeof value === "string") length += value.length;
    if (Array.isArray(value)) length += value.length * LENGTH_PER_VALUE;
    if (length > MAX_LENGTH) throw notJson(`would exceed ${MAX_LENGTH} bytes`);
    return value;
  }
  try {
    return JSON.stringify(root ?? null, replace);
  } catch (error) {
    throw error instanceof ApiError ? error : notJson("is circular or too deeply nested");
  }
}

/** The JSON of a registered class may be a date, for example. */
function resolved(value: unknown): unknown {
  const { toJSON } = Object(value) as { readonly toJSON?: unknown };
  return typeof toJSON === "function" ? toJSON.call(value, "") : value;
}

function convert(original: unknown, value: unknown): unknown {
  if (typeof value === "bigint" || (typeof value === "number" && !Number.isFinite(value))) return String(value);
  if (typeof value === "function" || typeof value === "symbol") throw notJson(`contains a ${typeof value}`);
  if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
  if (ArrayBuffer.isView(original) && /^(Uint8Array|DataView)$/.test(tagOf(original)))
    return Buffer.from(original.buffer, original.byteOffset, original.byteLength).toString("base64");
  if (isError(value)) return fieldsOfError(value, false);
  const tag = tagOf(value);
  // An instance without fields keeps its state elsewhere.
  if (tag === "Object" && (Object.keys(value).length > 0 || isPlainObject(value))) return value;
  if (tag === "ArrayBuffer") return Buffer.from(value as ArrayBuffer).toString("base64");
  if (tag === "RegExp") return (value as RegExp).toString();
  if (/^(String|Number|Boolean|BigInt)$/.test(tag)) return convert(null, value.valueOf());
  if (Symbol.iterator in value) return Array.from(value as Iterable<unknown>);
  throw notJson("contains an instance with hidden state");
}

function notJson(problem: string): ApiError {
  return new ApiError(500, "NOT_JSON", `the value ${problem}, so it cannot be sent: the handler must give plain data`);
}
