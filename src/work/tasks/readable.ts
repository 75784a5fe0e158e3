/**
 * Converts task data to JSON for the CLI and the dashboard, which have no codec. It imports `quorate/codec`, so the
 * library's entry points must not import this file.
 */

import { structured } from "../../client/codec/structured.ts";
import { encodeBytes } from "../../client/codec/type-note.ts";
import { isError } from "../../errors.ts";
import { shownForm } from "../../shared/arguments/classes.ts";
import { tagOf } from "../../shared/arguments/describe.ts";
import { fieldsOfError } from "../../shared/arguments/error-fields.ts";
import { TaskCodec } from "./store/task-codec.ts";
import { isUndecoded } from "./store/value-envelope.ts";

/** Limits the copies of repeated references, whose number can be exponential in the stored size. */
const MAX_REPEATS = 10_000;

const codec = new TaskCodec("", structured(), new Map()).lenient();

/**
 * Returns a JSON value for a value that a client has read, and an equal value for plain JSON. Bigints, dates and `NaN` become
 * strings, bytes become base64, and sets and maps become arrays. Another codec's output is left as it is stored.
 */
export function readable(value: unknown): unknown {
  const [ancestors, seen] = [new Set<object>(), new Set<object>()];
  let repeats = 0;
  const convert = (given: unknown): unknown => {
    const part = shownForm(given);
    if (typeof part === "bigint" || (typeof part === "number" && !Number.isFinite(part))) return String(part);
    if (typeof part !== "object" || part === null) return part;
    if (ancestors.has(part)) return "[Circular]";
    if (seen.has(part) && ++repeats > MAX_REPEATS) return "[Repeated]";
    seen.add(part);
    ancestors.add(part);
    const converted = convertObject(part, convert);
    ancestors.delete(part);
    return converted;
  };
  return convert(decoded(value));
}

/** Returns a status that can be copied: without `result` if that was not stored, in which case `resultError` says why. */
export function withoutUnreadable<Status extends object>(status: Status): Status {
  const names = Object.keys(status).filter((name) => name !== "result" || !("resultError" in status));
  return Object.fromEntries(names.map((name) => [name, status[name as keyof Status]])) as Status;
}

function decoded(value: unknown): unknown {
  try {
    return isUndecoded(value) ? codec.revive(value, "a value") : value;
  } catch {
    return value;
  }
}

function convertObject(value: object, convert: (part: unknown) => unknown): unknown {
  // Skips holes, because a sparse array can have a length of billions.
  if (Array.isArray(value)) return Object.values(value).map(convert);
  const tag = tagOf(value);
  if (tag === "Object") return Object.fromEntries(Object.entries(value).map(([key, part]) => [key, convert(part)]));
  if (isError(value)) return convert(fieldsOfError(value, false));
  if (/^(Uint8Array|ArrayBuffer|DataView)$/.test(tag)) return encodeBytes(value as ArrayBuffer)[1];
  if (tag !== "String" && Symbol.iterator in value) return Array.from(value as Iterable<unknown>, convert);
  const printable = value as { toJSON?(): unknown; toString(): string };
  return printable.toJSON === undefined ? printable.toString() : printable.toJSON();
}
