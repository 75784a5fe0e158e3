/**
 * Keeps the small fields of a result that is too large, such as the ID that a compensation needs. An omitted
 * field is stored as null, and an `Omission` beside the value makes a read of it throw.
 */

import type { ClassRegistry } from "../../shared/arguments/classes.ts";
import { gettersOf, lostPartsOf, withLostParts } from "../../shared/arguments/lost-parts.ts";
import { type NotStored, resultNotStored, warnNotStored, withUnreadable } from "../../shared/arguments/result.ts";
import { kindOf, type SurveyOptions } from "../../shared/arguments/survey.ts";
import { type Serialized, serialize, typedValue } from "./serialize.ts";
import { failOnRead, type Reading, type TypeNote } from "./type-note.ts";

/** Says what a stored value lacks. A value that is not an object is missing entirely. */
export interface Omission extends NotStored {
  /** The omitted fields. If there are too many to list, this is absent, and every null field counts as omitted. */
  readonly fields?: readonly string[];
}

/** A result in the form in which it is stored. */
export interface StoredResult {
  /** JSON data, or undefined. */
  readonly value: unknown;
  readonly types?: TypeNote | undefined;
  readonly notStored?: Omission | undefined;
}

const encoder = new TextEncoder();

const MAX_LISTED_BYTES = 1_024;
/** The same as the limit of a message and of a task's result. */
export const MAX_RESULT_BYTES: number = 14 * 2 ** 20;
const UNLIMITED = { maxBytes: Number.POSITIVE_INFINITY };

/** With `isPlain`, the reader gets only JSON, without a note of its types. */
type Form = Pick<SurveyOptions, "isPlain" | "classes">;

/**
 * Returns the stored form of a result. Never throws.
 * @param description names the value in warnings
 */
export function storedResult(given: unknown, description: string, form: Form): StoredResult {
  if (given === undefined) return { value: undefined };
  const whole = serialize(given, { ...form, maxBytes: MAX_RESULT_BYTES });
  if (!("problem" in whole)) return parsed(whole);
  const why = { problem: whole.problem };
  warnNotStored(description, why);
  try {
    if (whole.isTooLarge) return smallFields(given, why, form);
  } catch {
    // A proxy or a getter has thrown.
  }
  return { value: null, notStored: why };
}

function parsed({ json, types }: Serialized): StoredResult {
  return { value: JSON.parse(json), ...(types.length > 0 && { types }) };
}

/** Keeps the smallest fields that fit together. If any field cannot be kept, the others may be a client's credentials. */
function smallFields(given: unknown, why: NotStored, form: Form): StoredResult {
  if (!isRecord(given, form.classes)) return { value: null, notStored: why };
  const sizes: { readonly name: string; readonly bytes: number }[] = [];
  const kept = new Map<string, unknown>();
  let total = 0;
  for (const name of Object.keys(given)) {
    // Bounds the work for an object with many large fields.
    const maxBytes = total > 4 * MAX_RESULT_BYTES ? MAX_LISTED_BYTES : MAX_RESULT_BYTES;
    const field = Object.defineProperty({}, name, { get: () => given[name], enumerable: true });
    const one = serialize(field, { ...form, maxBytes });
    if ("problem" in one && !one.isTooLarge) return { value: null, notStored: { problem: one.problem } };
    const bytes = "problem" in one ? MAX_RESULT_BYTES + 1 : encoder.encode(one.json).length;
    kept.set(name, "problem" in one ? null : given[name]);
    sizes.push({ name, bytes });
    total += bytes;
  }
  const omitted: string[] = [];
  for (const { name, bytes } of sizes.sort((a, b) => b.bytes - a.bytes)) {
    if (total <= MAX_RESULT_BYTES) break;
    kept.set(name, null);
    omitted.push(name);
    total -= bytes;
  }
  const fields = withLostParts(Object.fromEntries(kept), gettersOf(given));
  return partial(serialize(fields, { ...form, ...UNLIMITED }), why, omitted);
}

function partial(fields: ReturnType<typeof serialize>, why: NotStored, omitted: readonly string[]): StoredResult {
  if ("problem" in fields) return { value: null, notStored: why };
  return { ...parsed(fields), notStored: omission(why, omitted) };
}

/** Omits an object's largest fields until its JSON has at most `maxBytes`. Omits any other value entirely. */
export function shorten(
  { value, types, notStored }: StoredResult,
  maxBytes: number,
  why: NotStored,
  classes: ClassRegistry,
): StoredResult {
  const typed = typedValue(value, types, { classes, description: "the result", isLenient: true });
  if (!isRecord(typed, classes) || !isRecord(value)) return { value: null, notStored: why };
  let excessBytes = jsonBytes(value) - maxBytes;
  const kept = withLostParts({ ...typed }, lostPartsOf(typed));
  const omitted = new Set(notStored === undefined ? [] : omittedFields(value, notStored));
  const sizes = Object.entries(value).map(([name, field]) => ({ name, bytes: jsonBytes(field) }));
  for (const { name, bytes } of sizes.sort((a, b) => b.bytes - a.bytes)) {
    if (excessBytes <= 0) break;
    kept[name] = null;
    omitted.add(name);
    excessBytes -= bytes - "null".length;
  }
  if (excessBytes > 0) return { value: null, notStored: why };
  return partial(serialize(kept, { ...UNLIMITED, classes }), why, [...omitted]);
}

/**
 * Sets `target[name]` to a stored result. Reading an omitted part throws `RESULT_NOT_STORED`.
 * @throws QuorateError `CLASS_NOT_REGISTERED`, `INVALID_VALUE`
 */
export function withResult<Target extends object, Name extends string>(
  target: Target,
  name: Name,
  { value: json, types, notStored }: StoredResult,
  reading: Reading,
): Target & Record<Name, unknown> {
  let value = typedValue(json, types, reading);
  const result = target as Target & Record<Name, unknown>;
  if (notStored !== undefined) {
    const error = resultNotStored(reading.description, notStored);
    if (!isRecord(value)) return withUnreadable(result, name, error);
    const fields = withLostParts({ ...value }, lostPartsOf(value), failOnRead(reading));
    for (const field of omittedFields(value, notStored)) withUnreadable(fields, field, error);
    value = fields;
  }
  return Object.defineProperty(result, name, { value, enumerable: true, configurable: true, writable: true });
}

/** Returns the part of a result that was stored, as JSON for display. */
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

/** The fields of an object with `toJSON`, a `Map` or an error are not those of its JSON. */
function isRecord(value: unknown, classes?: ClassRegistry): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && kindOf(value, false) === "object" && !classes?.find(value);
}
