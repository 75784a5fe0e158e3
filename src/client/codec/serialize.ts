/**
 * Serializes the values of tasks, schedules and sagas: as plain JSON, with a note of the types that JSON lacks
 * (`type-note.ts`). A value is serialized whole or not at all.
 */

import { isError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { type ClassRegistry, jsonOfInstance } from "../../shared/arguments/classes.ts";
import { describe, isPlainObject } from "../../shared/arguments/describe.ts";
import { fieldsOfError } from "../../shared/arguments/error-fields.ts";
import { gettersOf, lostPartsOf, missingIn } from "../../shared/arguments/lost-parts.ts";
import {
  CANNOT_BE_KEPT,
  excessOf,
  isOmitted,
  kindOf,
  type Refusal,
  type Survey,
  type SurveyOptions,
  survey,
} from "../../shared/arguments/survey.ts";
import {
  applyNote,
  encodeBytes,
  hasNote,
  NO_TYPES,
  NoteWriter,
  noteText,
  type Reading,
  splitNote,
  type TypeNote,
} from "./type-note.ts";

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
    const json = JSON.stringify(converter === undefined ? value : (converter.convert(value, "") ?? null));
    // Before the caller makes further copies.
    if (json.length > options.maxBytes) return { problem: excessOf(json.length, options.maxBytes), isTooLarge: true };
    return new Serialized(json, converter === undefined || options.isPlain ? NO_TYPES : converter.note.finish());
  } catch (error) {
    // A getter has given another value than in the survey, or the caller's stack is nearly full.
    const why = isError(error) ? String(error.message).split("\n")[0] : describe(error);
    return { problem: `is a value that throws when read (${why}), ${CANNOT_BE_KEPT}`, isTooLarge: false };
  }
}

/** @throws QuorateError `INVALID_ARGUMENT` */
export function serializeArgument(
  value: unknown,
  call: string,
  name: string,
  maxBytes: number,
  classes?: ClassRegistry,
): Serialized {
  const serialized = serialize(value, { maxBytes, isArgument: true, classes });
  if (!("problem" in serialized)) return serialized;
  const remedy = serialized.isTooLarge ? "store the data separately and pass a reference" : "give plain data";
  throw invalidArgument(`${call}: ${name} ${serialized.problem}; ${remedy}`);
}

const isRawJson = (JSON as { readonly isRawJSON?: (value: unknown) => boolean }).isRawJSON ?? (() => false);

/** Copies a surveyed value as JSON data, and notes the types of what it converts. */
class Converter {
  readonly note = new NoteWriter();
  readonly #survey: Survey;
  readonly #isPlain: boolean;
  readonly #classes: ClassRegistry | undefined;

  constructor(found: Survey, { isPlain = false, classes }: SurveyOptions) {
    this.#survey = found;
    this.#isPlain = isPlain;
    this.#classes = isPlain ? undefined : classes;
  }

  /**
   * Returns undefined for a value that is left out.
   * @param getters those of the instance whose JSON this is, or null if its class is registered
   */
  convert(value: unknown, key: string | number, isResolved = false, getters?: readonly string[] | null): unknown {
    if (typeof value === "object" && value !== null) return this.#object(value, key, isResolved, getters);
    if (typeof value === "bigint") {
      // Applications define `BigInt.prototype.toJSON`, and plain JSON follows it as `JSON.stringify` does.
      const json: unknown = this.#isPlain && "toJSON" in BigInt.prototype ? value : String(value);
      return this.note.typed("bigint", json);
    }
    if (typeof value === "number" && !Number.isFinite(value) && !this.#isPlain) {
      return this.note.typed("number", String(value));
    }
    if (isOmitted(value)) {
      if (typeof key === "string") return undefined;
      if (value === undefined) return this.note.typed("undefined", null);
    }
    this.note.pass();
    return isOmitted(value) ? null : value;
  }

  #object(value: object, key: string | number, isResolved: boolean, outer?: readonly string[] | null): unknown {
    const registered = isResolved ? undefined : this.#classes?.find(value);
    if (registered !== undefined) {
      const json = jsonOfInstance(registered, value, String(key));
      if (isOmitted(json) && typeof key === "string") return undefined;
      // Those of a subclass.
      this.note.lost(
        gettersOf(value).filter((name) => !(name in registered.class.prototype || Object.hasOwn(value, name))),
      );
      this.note.instance(registered.name);
      return json === value ? this.convert(json, key, true, null) : this.convert(json, key);
    }
    const kind = kindOf(value, isResolved);
    if (kind === "boxed") return this.convert(value.valueOf(), key);
    if (kind === "bytes") return this.#isPlain ? value : this.note.typed(...encodeBytes(value as ArrayBuffer));
    const own = isPlainObject(value) ? lostPartsOf(value) : gettersOf(value);
    const getters = outer === null ? null : outer?.length ? [...new Set([...outer, ...own])] : own;
    if (kind === "toJSON") {
      return this.convert((value as { toJSON(key: string): unknown }).toJSON(String(key)), key, true, getters);
    }
    if (kind === "Error") return this.#error(value, getters);
    this.note.lost(missingIn(value, getters ?? []));
    switch (kind) {
      case "Date":
        return this.#date(value as Date, key, isResolved);
      case "Map":
      case "Set":
        return this.#members(this.note.typed(kind, value as Iterable<unknown>));
      case "opaque":
        throw new TypeError(`it has become ${describe(value)}`);
      case "array":
      case "object":
        this.note.pass();
        if (kind === "array") return this.#elements(value as unknown[]);
        return isRawJson(value) ? value : this.#fields({ ...value });
    }
  }

  #error(error: object, getters: readonly string[] | null): object {
    const fields = fieldsOfError(error, this.#survey.bareErrors?.has(error) === true, this.#classes);
    // The error that is read has a stack of its own.
    const lost = new Set([...(getters ?? []), ...lostPartsOf(fields)].filter((name) => name !== "stack"));
    this.note.lost(missingIn(fields, [...lost]));
    return this.#fields(this.note.typed("Error", { ...fields }));
  }

  /** An application may have replaced `Date.prototype.toJSON`, which is followed if it names the same instant. */
  #date(date: Date, key: string | number, isResolved: boolean): unknown {
    const time = date.getTime();
    const json: unknown = date.toJSON();
    const isSame = typeof json === "string" ? Date.parse(json) === time : Number.isNaN(time);
    if (isSame) return this.note.typed("Date", typeof json === "string" ? json : null);
    return this.#isPlain && !isResolved
      ? this.convert(json, key, true)
      : this.note.typed("Date", Number.isNaN(time) ? null : date.toISOString());
  }

  #elements(array: readonly unknown[]): unknown[] {
    const copy: unknown[] = [];
    for (let at = 0; at < array.length; at++) copy.push(this.convert(array[at], at));
    return copy;
  }

  #members(collection: Iterable<unknown>): unknown[] {
    return Array.from(collection, (member, at) => this.convert(member, at));
  }

  #fields(copy: Record<string, unknown>): object {
    for (const name of Object.keys(copy)) copy[name] = this.convert(copy[name], name);
    return copy;
  }
}
