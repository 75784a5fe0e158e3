/** Copies a surveyed value as JSON data, and notes the types of what it converts. */

import { type ClassRegistry, jsonOfInstance, type RegisteredClass } from "../../shared/arguments/classes.ts";
import { describe, isPlainObject } from "../../shared/arguments/describe.ts";
import { fieldsOfError } from "../../shared/arguments/error-fields.ts";
import { gettersOf, lostPartsOf, missingIn } from "../../shared/arguments/lost-parts.ts";
import { subclassMembersOf } from "../../shared/arguments/subclasses.ts";
import { isOmitted, kindOf, MAX_DEPTH, type Survey, type SurveyOptions } from "../../shared/arguments/survey.ts";
import { withoutUnsetFields } from "../../shared/arguments/unset-fields.ts";
import { encodeBytes, NoteWriter } from "./type-note.ts";

const isRawJson = (JSON as { readonly isRawJSON?: (value: unknown) => boolean }).isRawJSON ?? (() => false);

/** A copy of an array or an object, whose parts from `at` on are not converted yet. */
interface Level {
  readonly parts: Record<string | number, unknown>;
  readonly names: readonly string[] | null;
  readonly length: number;
  at: number;
}

export class Converter {
  readonly note: NoteWriter = new NoteWriter();
  /** With recursion, a value of `MAX_DEPTH` levels would overflow the call stack. */
  readonly #levels: Level[] = [];
  readonly #survey: Survey;
  readonly #isPlain: boolean;
  readonly #classes: ClassRegistry | undefined;

  constructor(found: Survey, { isPlain = false, classes }: SurveyOptions) {
    this.#survey = found;
    this.#isPlain = isPlain;
    this.#classes = isPlain ? undefined : classes;
  }

  /** Visits the parts in the order of the JSON text. Returns undefined for a value that is left out. */
  convert(value: unknown): unknown {
    const json = this.#value(value, "");
    for (let level = this.#levels.at(-1); level !== undefined; level = this.#levels.at(-1)) {
      if (level.at === level.length) {
        this.#levels.pop();
        continue;
      }
      const key = level.names?.[level.at] ?? level.at;
      level.at += 1;
      level.parts[key] = this.#value(level.parts[key], key);
    }
    return json;
  }

  /**
   * Converts one level, and leaves the parts of the result to `convert`.
   * @param getters those of the instance whose JSON this is, or null if its class is registered
   */
  #value(value: unknown, key: string | number, isResolved = false, getters?: readonly string[] | null): unknown {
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
    if (registered !== undefined) return this.#instance(value, key, registered);
    const kind = kindOf(value, isResolved);
    if (kind === "boxed") return this.#value(value.valueOf(), key);
    if (kind === "bytes") return this.#isPlain ? value : this.note.typed(...encodeBytes(value as ArrayBuffer));
    const own = isPlainObject(value) ? lostPartsOf(value) : gettersOf(value);
    const getters = outer === null ? null : outer?.length ? [...new Set([...outer, ...own])] : own;
    if (kind === "toJSON") {
      const json = (value as { toJSON(key: string): unknown }).toJSON(String(key));
      return this.#value(json, key, true, getters && withoutUnsetFields(value, json, getters));
    }
    if (kind === "Error") return this.#error(value, getters);
    this.note.lost(missingIn(value, getters ?? []));
    switch (kind) {
      case "Date":
        return this.#date(value as Date, key, isResolved);
      case "Map":
      case "Set":
        return this.#open([...this.note.typed(kind, value as Iterable<unknown>)], null);
      case "opaque":
        throw new TypeError(`it has become ${describe(value)}`);
      case "array":
      case "object":
        this.note.pass();
        if (kind === "array") return this.#elements(value as unknown[]);
        return isRawJson(value) ? value : this.#fields({ ...value });
    }
  }

  #instance(instance: object, key: string | number, registered: RegisteredClass): unknown {
    const json = jsonOfInstance(registered, instance, String(key));
    if (isOmitted(json) && typeof key === "string") return undefined;
    this.note.lost(subclassMembersOf(instance, registered.class));
    this.note.instance(registered.name);
    return json === instance ? this.#value(json, key, true, null) : this.#value(json, key);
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
      ? this.#value(json, key, true)
      : this.note.typed("Date", Number.isNaN(time) ? null : date.toISOString());
  }

  #elements(array: readonly unknown[]): unknown[] {
    const copy: unknown[] = [];
    for (let at = 0; at < array.length; at++) copy.push(array[at]);
    return this.#open(copy, null);
  }

  #fields(copy: Record<string, unknown>): object {
    return this.#open(copy, Object.keys(copy));
  }

  /** @param names null for an array */
  #open<Copy extends object>(copy: Copy, names: readonly string[] | null): Copy {
    if (this.#levels.length >= MAX_DEPTH) throw new RangeError(`it has become deeper than ${MAX_DEPTH} levels`);
    this.#levels.push({ parts: copy as Level["parts"], names, length: (names ?? (copy as unknown[])).length, at: 0 });
    return copy;
  }
}
