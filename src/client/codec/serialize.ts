/**
 * Serializes the values of tasks, schedules and sagas: as plain JSON, with a note of the types that JSON lacks
 * (`type-note.ts`). A value is serialized whole or not at all.
 */

import { isError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import type { ClassRegistry } from "../../shared/arguments/classes.ts";
import { describe } from "../../shared/arguments/describe.ts";
import { CANNOT_BE_KEPT, excessOf, type Refusal, type SurveyOptions, survey } from "../../shared/arguments/survey.ts";
import { Converter } from "./converter.ts";
import { applyNote, hasNote, NO_TYPES, noteText, type Reading, splitNote, type TypeNote } from "./type-note.ts";

/** A global symbol, because `quorate worker` and its handlers can load different copies of the package. */
const SERIALIZED = Symbol.for("quorate.serialized");

/** A value as it was when it was serialized. `JSON.stringify` writes it without its types. */
export class Serialized {
  readonly json: string;
  readonly types: TypeNote;

  static {
    Object.defineProperty(this.prototype, SERIALIZED, { value: true });
  }

  constructor(json: string, types: TypeNote = NO_TYPES) {
    this.json = json;
    this.types = types;
  }

  toJSON(): unknown {
    return JSON.parse(this.json);
  }
}

export function isSerialized(value: unknown): value is Serialized {
  return typeof value === "object" && value !== null && SERIALIZED in value;
}

/** Returns the text of JSON data or of a `Serialized`, with its note. */
export function storedText(stored: unknown): string {
  return isSerialized(stored) ? stored.json + noteText(stored.types) : JSON.stringify(stored ?? null);
}

/**
 * The inverse of `storedText`. Returns JSON data unless the text has a note.
 * @throws SyntaxError
 */
export function parseStoredText(text: string): unknown {
  const parsed: unknown = JSON.parse(text);
  return hasNote(text) ? new Serialized(...splitNote(text)) : parsed;
}

/** Returns the note of a record's one user value, which follows the record's JSON. */
export function noteOf(stored: unknown): string {
  return isSerialized(stored) ? noteText(stored.types) : "";
}

/** Joins a value from a parsed record with its types. */
export function withTypes(json: unknown, types: TypeNote | undefined): unknown {
  return types === undefined || types.length === 0 ? json : new Serialized(JSON.stringify(json ?? null), types);
}

/** Returns the value for JSON data and its types, without modifying the data. */
export function typedValue(json: unknown, types: TypeNote | undefined, reading: Reading): unknown {
  return types === undefined ? json : applyNote(JSON.parse(JSON.stringify(json ?? null)), types, reading);
}

/** Never throws. `undefined` becomes null. */
export function serialize(value: unknown, options: SurveyOptions): Serialized | Refusal {
  const found = survey(value, options);
  if ("problem" in found) return found;
  try {
    const converter = found.isJson ? undefined : new Converter(found, options);
    const json = JSON.stringify(converter === undefined ? value : (converter.convert(value) ?? null));
    // Before the caller makes further copies.
    if (json.length > options.maxBytes) return { problem: excessOf(json.length, options.maxBytes), isTooLarge: true };
    return new Serialized(json, converter === undefined || options.isPlain ? NO_TYPES : converter.note.finish());
  } catch (error) {
    // A getter has given another value than in the survey, or the caller's stack is nearly full.
    const why = isError(error) ? String(error.message).split("\n")[0] : describe(error);
    return { problem: `is a value that throws when read (${why}), ${CANNOT_BE_KEPT}`, isTooLarge: false };
  }
}

/**
 * @param isInput set for an input or a message, whose receiver expects the type that was given
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function serializeArgument(
  value: unknown,
  call: string,
  name: string,
  maxBytes: number,
  classes?: ClassRegistry,
  isInput = false,
): Serialized {
  const serialized = serialize(value, { maxBytes, isArgument: true, isInput, classes });
  if (!("problem" in serialized)) return serialized;
  const remedy =
    serialized.remedy ?? (serialized.isTooLarge ? "store the data separately and pass a reference" : "give plain data");
  throw invalidArgument(`${call}: ${name} ${serialized.problem}; ${remedy}`);
}
