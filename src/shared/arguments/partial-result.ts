/**
 * Keeps the small fields of a result that cannot be stored whole, such as the ID that a compensation needs. An omitted
 * field is stored as null, which is what earlier releases read. An `Omission` beside the value makes current readers
 * throw instead.
 */

import {
  type NotStored,
  resultNotStored,
  serializeField,
  serializeResult,
  warnNotStored,
  withUnreadable,
} from "./result.ts";

/** Says what a stored value lacks. A value that is not an object is missing entirely. */
export interface Omission extends NotStored {
  /** The omitted fields. If there are too many to list, this is absent, and every null field counts as omitted. */
  readonly fields?: readonly string[];
}

/** A result in the form in which it is stored. */
export interface StoredResult {
  /** JSON data, or undefined. */
  readonly value: unknown;
  readonly notStored?: Omission | undefined;
}

const encoder = new TextEncoder();

const MAX_LISTED_BYTES = 1_024;
/** Bounds the work for an object whose fields each refer to a large graph. */
const MAX_CONVERTED_LENGTH = 64_000_000;
const UNCONVERTIBLE_LENGTH = 1_000_000;

/**
 * Returns a result after a JSON round trip, without the fields that cannot be converted. Never throws.
 * @param description names the value in warnings
 */
export function storedResult(given: unknown, description: string): StoredResult {
  const text = serializeResult(given, description);
  if (typeof text !== "object") return { value: text === undefined ? undefined : JSON.parse(text) };
  const stored = convertibleFields(given, text);
  if (stored.notStored !== undefined) warnNotStored(description, text);
  return stored;
}

function convertibleFields(given: unknown, why: NotStored): StoredResult {
  try {
    // The fields of an object with `toJSON` are not those of its JSON.
    if (!isRecord(given) || typeof given["toJSON"] === "function") return { value: null, notStored: why };
    const [kept, omitted] = [new Map<string, unknown>(), [] as string[]];
    let length = 0;
    for (const name of Object.keys(given)) {
      const field = serializeField(given, name, length > MAX_CONVERTED_LENGTH);
      if (field === undefined) continue;
      length += field?.length ?? UNCONVERTIBLE_LENGTH;
      kept.set(name, JSON.parse(field ?? "null"));
      if (field === null) omitted.push(name);
    }
    return { value: Object.fromEntries(kept), notStored: omitted.length === 0 ? undefined : omission(why, omitted) };
  } catch {
    // A proxy or a getter has thrown.
    return { value: null, notStored: why };
  }
}

/** Omits an object's largest fields until its JSON has at most `maxBytes`. Omits any other value entirely. */
export function shorten({ value, notStored }: StoredResult, maxBytes: number, why: NotStored): StoredResult {
  if (!isRecord(value)) return { value: null, notStored: why };
  let excessBytes = jsonBytes(value) - maxBytes;
  const kept = new Map<string, unknown>(Object.entries(value));
  const omitted = new Set(notStored === undefined ? [] : omittedFields(value, notStored));
  const sizes = Array.from(kept, ([name, field]) => ({ name, bytes: jsonBytes(field) }));
  for (const { name, bytes } of sizes.sort((a, b) => b.bytes - a.bytes)) {
    if (excessBytes <= 0) break;
    kept.set(name, null);
    omitted.add(name);
    excessBytes -= bytes - "null".length;
  }
  if (excessBytes > 0) return { value: null, notStored: why };
  return { value: Object.fromEntries(kept), notStored: omission(why, [...omitted]) };
}

/**
 * Sets `target[name]` to a stored result. Reading an omitted part throws `RESULT_NOT_STORED`.
 * @param description names the value in the error: `the output of step pay`
 */
export function withResult<Target extends object, Name extends string>(
  target: Target,
  name: Name,
  { value, notStored }: StoredResult,
  description: string,
): Target & Record<Name, unknown> {
  const result = target as Target & Record<Name, unknown>;
  if (notStored !== undefined) {
    const error = resultNotStored(description, notStored);
    if (!isRecord(value)) return withUnreadable(result, name, error);
    const partial = { ...value };
    for (const field of omittedFields(value, notStored)) withUnreadable(partial, field, error);
    value = partial;
  }
  return Object.defineProperty(result, name, { value, enumerable: true, configurable: true, writable: true });
}

/** Returns the part of a result that was stored, for display. */
export function storedPart({ value, notStored }: StoredResult): unknown {
  if (notStored === undefined) return value;
  if (!isRecord(value)) return undefined;
  const omitted = new Set(omittedFields(value, notStored));
  return Object.fromEntries(Object.entries(value).filter(([name]) => !omitted.has(name)));
}

export function jsonBytes(value: unknown): number {
  return encoder.encode(JSON.stringify(value)).length;
}

function omission({ problem }: NotStored, fields: readonly string[]): Omission {
  return jsonBytes(fields) > MAX_LISTED_BYTES ? { problem } : { problem, fields };
}

function omittedFields(value: Readonly<Record<string, unknown>>, { fields }: Omission): readonly string[] {
  return fields ?? Object.keys(value).filter((name) => value[name] === null);
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
