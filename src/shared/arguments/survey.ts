/**
 * Examines a value before it is serialized: whether all of it can be kept, and whether it can fit. The walk allocates no
 * copy and stops at the limit, so a huge or exponentially shared value is refused quickly.
 */

import { isError, QuorateError } from "../../errors.ts";
import { type ClassRegistry, jsonOfInstance, type RegisteredClass } from "./classes.ts";
import { builtInPrototypeOf, describe, isPlainObject, tagOf } from "./describe.ts";
import { fieldsOfError } from "./error-fields.ts";
import { gettersOf, NOT_STORED } from "./lost-parts.ts";

/**
 * `JSON.stringify` recurses, and overflows the default stack at a few thousand levels. So does the walk, so a level may take only
 * two of its calls, and they have no `for … of` loops, which need large frames. A kind that needs more counts as two levels.
 */
export const MAX_DEPTH = 2_000;
/** Ends the description of every value that is refused for its contents, not for its size. */
export const CANNOT_BE_KEPT = "which cannot be kept";

const KEEP_TEMPORAL =
  "give its toString(), or keep its class by adding temporalClasses() to the option classes of every client";

/** Parts of at least this size are measured once, however often they are referred to. */
const MIN_REMEMBERED_BYTES = 1_024;
const MAX_PATH_LENGTH = 200;
/** The longest number as JSON. Finding its length costs as much as writing it, so a first walk counts one digit. */
const MAX_NUMBER_BYTES = 25;
/** How many times its limit the numbers of plain JSON may take before they are measured. Writing it needs no other copy. */
const MAX_UNMEASURED_LIMITS = 4;

export interface SurveyOptions {
  readonly maxBytes: number;
  /** Whether the value becomes plain JSON, without a note of its types. */
  readonly isPlain?: boolean | undefined;
  /** Whether the caller can still correct the value. An invalid date and a function in an array are then refused. */
  readonly isArgument?: boolean | undefined;
  /** Whether its receiver expects the type that was given. A `Temporal` value that would become text is then refused. */
  readonly isInput?: boolean | undefined;
  readonly classes?: ClassRegistry | undefined;
}

export interface Survey {
  /** Whether `JSON.stringify` writes the value as it is. */
  readonly isJson: boolean;
  /** The errors with a field that cannot be kept. Of their other fields, only the code and inner errors are stored. */
  readonly bareErrors: ReadonlySet<object> | undefined;
}

export interface Refusal {
  /** Completes "the value ...". */
  readonly problem: string;
  readonly isTooLarge: boolean;
  /** Set if there is a better one than to give plain or less data. */
  readonly remedy?: string;
}

export type Kind = "array" | "object" | "toJSON" | "boxed" | "Date" | "Map" | "Set" | "Error" | "bytes" | "opaque";

/** Built-in types whose contents are not in their fields, even if a library has added some. */
const OPAQUE =
  /^(Promise|RegExp|Weak(Map|Set|Ref)|Response|Request|Headers|Blob|File|FormData|.*Stream|.*Generator|.* Iterator)$/;

interface DateLike {
  readonly getTime: () => number;
  readonly toISOString: () => string;
  readonly toJSON: () => unknown;
}

type Fields = Readonly<Record<string | symbol, unknown>>;

/** @param isResolved set for the result of `toJSON`, whose own `toJSON` is not called */
export function kindOf(value: object, isResolved: boolean): Kind {
  const isArray = Array.isArray(value);
  const hasToJson = !isResolved && typeof (value as Fields)["toJSON"] === "function";
  if (isArray || isPlainObject(value)) return hasToJson ? "toJSON" : isArray ? "array" : "object";
  const tag = tagOf(value);
  if (tag === "Date") return hasToJson && hasOtherJson(value as DateLike) ? "toJSON" : "Date";
  if (ArrayBuffer.isView(value) || tag === "ArrayBuffer") return "bytes";
  if (isError(value)) return "Error";
  if (hasToJson) return "toJSON";
  if (tag === "Map" || tag === "Set") return tag;
  if (tag === "Number" || tag === "String" || tag === "Boolean" || tag === "BigInt") return "boxed";
  // The fields of a Node stream, such as a socket or an HTTP message, are its internal state.
  const isStream = typeof (value as Fields)["pipe"] === "function" && typeof (value as Fields)["on"] === "function";
  return isStream || hidesState(value) || OPAQUE.test(tag) ? "opaque" : "object";
}

/** A subclass with its own JSON, such as a calendar day or a time in a zone, is more than an instant. */
function hasOtherJson(date: DateLike): boolean {
  if (date.constructor.name === "Date") return false;
  const base = builtInPrototypeOf(date);
  return date.toJSON() !== (Number.isNaN(base.getTime.call(date)) ? null : base.toISOString.call(date));
}

/** Whether an instance has no fields, and keeps its state elsewhere. */
export function hidesState(value: object): boolean {
  return Object.keys(value).length === 0 && hasMembers(value) && !isZeroInterval(value);
}

/** `pg` gives an interval a field for each unit that is not zero. */
export function isZeroInterval(value: object): boolean {
  const { toPostgres, toISOString } = value as Fields;
  return typeof toPostgres === "function" && typeof toISOString === "function" && toPostgres.call(value) === "0";
}

/** Whether an instance or its classes have a property, getter or method that could expose private state. */
function hasMembers(value: object): boolean {
  const prototype = Object.getPrototypeOf(value) as object | null;
  return prototype !== null && (Reflect.ownKeys(value).some((key) => key !== "constructor") || hasMembers(prototype));
}

/** Whether JSON leaves out a field with this value. */
export function isOmitted(value: unknown): boolean {
  return value === undefined || typeof value === "function" || typeof value === "symbol";
}

export function excessOf(bytes: number, maxBytes: number): string {
  return `has at least ${bytes} bytes as JSON, limit is ${maxBytes}`;
}

export function accessor(key: string | number): string {
  return typeof key === "string" && /^\w{1,40}$/.test(key) ? `.${key}` : `[${describe(key)}]`;
}

/** Never throws. The size that it counts is a lower bound, so a value that passes may still be too large. */
export function survey(value: unknown, options: SurveyOptions): Survey | Refusal {
  let walk = new Walk(options, false);
  let found = walk.visit(value, "");
  if (found === null && walk.mayBeFarLarger) {
    walk = new Walk(options, true);
    found = walk.visit(value, "");
  }
  if (found === null) return walk;
  if (found.excess !== undefined) return { problem: found.excess, isTooLarge: true };
  const path = found.keys.reverse().map(accessor).join("");
  const shown = path.length > MAX_PATH_LENGTH ? `${path.slice(0, MAX_PATH_LENGTH)}…` : path;
  const place = path === "" ? `is ${found.part}` : `has ${found.part} at ${shown}`;
  if (found.isText)
    return { problem: `${place}, which would arrive as text`, isTooLarge: false, remedy: KEEP_TEMPORAL };
  return { problem: `${place}, ${CANNOT_BE_KEPT}`, isTooLarge: false };
}

interface Finding {
  /** The path, innermost key first. */
  readonly keys: (string | number)[];
  readonly part?: string;
  readonly excess?: string;
  readonly isText?: boolean;
}

class Walk implements Survey {
  isJson = true;
  bareErrors: Set<object> | undefined;
  readonly #options: SurveyOptions;
  readonly #ancestors: object[] = [];
  readonly #classes: ClassRegistry | undefined;
  readonly #measuresNumbers: boolean;
  #sizes: Map<object, readonly [bytes: number, numbers: number]> | undefined;
  /** Unset inside a registered instance, whose `fromJSON` expects the text, and inside an error, which is only a report. */
  #refusesText: boolean;
  /** How many of the ancestors are errors, which count twice. */
  #errors = 0;
  #bytes = 0;
  /** How many numbers were counted as one digit. */
  #numbers = 0;

  constructor(options: SurveyOptions, measuresNumbers: boolean) {
    this.#options = options;
    this.#classes = options.isPlain === true || options.classes?.isEmpty ? undefined : options.classes;
    this.#measuresNumbers = measuresNumbers;
    this.#refusesText = options.isInput === true;
  }

  /** Whether serializing the value could take far more memory than its limit. */
  get mayBeFarLarger(): boolean {
    const limits = this.isJson ? MAX_UNMEASURED_LIMITS : 1;
    return this.#bytes + this.#numbers * MAX_NUMBER_BYTES > limits * this.#options.maxBytes;
  }

  visit(value: unknown, key: string | number, isResolved = false): Finding | null {
    if (typeof value === "string") return this.#count(value.length + 2);
    if (typeof value === "boolean" || value === null) return this.#count(4);
    if (typeof value !== "object") return this.#primitive(value, key);
    const known = this.#sizes?.get(value);
    if (known !== undefined) return this.#countAgain(known);
    const before = this.#bytes;
    const numbersBefore = this.#numbers;
    let found = this.#enter(value, isResolved);
    if (found !== null) return found;
    try {
      const kind = this.#kindOf(value, isResolved);
      if (kind === "array") found = this.#elements(value as unknown[]);
      else if (kind === "object") found = this.#fields(value as Fields);
      else if (kind === "Map" || kind === "Set") found = this.#members(value as Set<unknown>);
      else if (typeof kind === "object" || kind === "Error") found = this.#instance(value, kind, key);
      else found = this.#converted(value, kind, key);
    } catch (error) {
      found = unreadable(error);
    }
    this.#leave(value, found === null ? this.#bytes - before : 0, numbersBefore);
    return found;
  }

  #countAgain([bytes, numbers]: readonly [number, number]): Finding | null {
    this.#numbers += numbers;
    return this.#count(bytes);
  }

  #enter(value: object, isResolved: boolean): Finding | null {
    if (!isResolved && this.#ancestors.includes(value)) return { keys: [], part: "a circular reference" };
    if (this.#ancestors.length + this.#errors >= MAX_DEPTH)
      return { keys: [], excess: `is nested more than ${MAX_DEPTH} levels deep` };
    this.#ancestors.push(value);
    return null;
  }

  #leave(value: object, bytes: number, numbersBefore: number): void {
    this.#ancestors.pop();
    if (bytes >= MIN_REMEMBERED_BYTES) (this.#sizes ??= new Map()).set(value, [bytes, this.#numbers - numbersBefore]);
  }

  #kindOf(value: object, isResolved: boolean): Kind | RegisteredClass | "placeholder" {
    if (NOT_STORED in value) {
      this.isJson &&= this.#options.isPlain === true;
      // An argument reads the placeholder, which fails its task.
      if (this.#options.isArgument !== true && value[NOT_STORED] === undefined) return "placeholder";
    }
    const isArray = Array.isArray(value);
    const isPlain = Object.getPrototypeOf(value) === (isArray ? Array.prototype : Object.prototype);
    if (isPlain && (isResolved || typeof (value as Fields)["toJSON"] !== "function"))
      return isArray ? "array" : "object";
    const kind = (isResolved ? undefined : this.#classes?.find(value)) ?? kindOf(value, isResolved);
    if (this.isJson && this.#options.isPlain !== true && (kind === "object" || kind === "array"))
      this.isJson = gettersOf(value).length === 0;
    return kind;
  }

  #primitive(value: unknown, key: string | number): Finding | null {
    if (Number.isFinite(value)) return this.#number(value as number);
    this.isJson = false;
    if (typeof value === "number" || typeof value === "bigint") return this.#number(value);
    if (value === undefined) return this.#count(0);
    const isRefused = this.#ancestors.length === 0 || (this.#options.isArgument === true && typeof key === "number");
    return isRefused ? { keys: [], part: describe(value) } : null;
  }

  #number(value: number | bigint): Finding | null {
    // Pixels and other small integers cannot make a value far larger.
    if (typeof value === "number" && (value & 0x1ff) === value) return this.#count(1);
    if (this.#measuresNumbers) return this.#count(Number.isFinite(Number(value)) ? String(value).length : 3);
    this.#numbers += 1;
    return this.#count(1);
  }

  #converted(
    value: object,
    kind: Exclude<Kind, "array" | "object" | "Map" | "Set" | "Error"> | "placeholder",
    key: string | number,
  ): Finding | null {
    const { isPlain = false, isArgument = false } = this.#options;
    this.isJson = false;
    switch (kind) {
      case "placeholder":
        return { keys: [], part: "a step's result that was not stored" };
      case "toJSON":
        if (this.#refusesText && tagOf(value).startsWith("Temporal."))
          return { keys: [], part: `a ${tagOf(value)}`, isText: true };
        return this.visit((value as { toJSON(key: string): unknown }).toJSON(String(key)), key, true);
      case "boxed":
        return this.visit(value.valueOf(), key);
      case "Date":
        return isArgument && Number.isNaN(Number(value)) ? { keys: [], part: "an invalid Date" } : this.#count(4);
      case "bytes":
        if (!isPlain) return this.#count(Math.floor(((value as ArrayBuffer).byteLength * 4) / 3));
        // JSON writes a Buffer as an array of numbers, and any other typed array as an object with a key for each element.
        if ("length" in value) {
          const length = Number(value.length);
          return this.#count(length * ("toJSON" in value ? 2 : String(length).length + 3));
        }
        break;
      case "opaque":
    }
    return { keys: [], part: describe(value) };
  }

  #instance(value: object, kind: RegisteredClass | "Error", key: string | number): Finding | null {
    const refusesText = this.#refusesText;
    this.isJson = false;
    this.#refusesText = false;
    this.#errors += Number(kind === "Error");
    try {
      if (kind === "Error") return this.#error(value);
      const json = jsonOfInstance(kind, value, String(key));
      return this.visit(json, key, json === value);
    } finally {
      this.#refusesText = refusesText;
      this.#errors -= Number(kind === "Error");
    }
  }

  #elements(array: readonly unknown[]): Finding | null {
    const excess = this.#count(array.length + 1);
    if (excess !== null) return excess;
    for (let at = 0; at < array.length; at++) {
      const element = array[at];
      if (element === undefined) this.#bytes += "null".length;
      const found = this.visit(element, at);
      if (found !== null) return within(at, found);
    }
    return null;
  }

  #members(collection: ReadonlySet<unknown> | ReadonlyMap<unknown, unknown>): Finding | null {
    this.isJson = false;
    if (this.#options.isPlain === true) return { keys: [], part: describe(collection) };
    const members: Iterator<unknown> = collection[Symbol.iterator]();
    for (let at = 0, next = members.next(); next.done !== true; at++, next = members.next()) {
      const found = this.#count(next.value === undefined ? ",null".length : 1) ?? this.visit(next.value, at);
      if (found !== null) return within(at, found);
    }
    return this.#count(1);
  }

  #fields(fields: Fields): Finding | null {
    const names = Object.keys(fields);
    for (let at = 0; at < names.length; at++) {
      const name = names[at] as string;
      const field = fields[name];
      const before = this.#bytes;
      if (field === undefined) continue;
      const found = this.visit(field, name);
      if (found !== null) return within(name, found);
      if (this.#bytes > before) this.#bytes += name.length + '"":'.length;
    }
    return this.#count(2);
  }

  /** An HTTP client's error refers to its request, whose credentials the error's `toJSON` may include. */
  #error(error: object): Finding | null {
    const before = this.#bytes;
    let found: Finding | null = this.bareErrors?.has(error) ? { keys: [] } : null;
    if (found === null && "toJSON" in error) found = this.#fields({ ...error });
    this.#bytes = before;
    if (found === null) {
      const whole = this.#fields(fieldsOfError(error, false, this.#classes));
      if (whole === null || whole.excess !== undefined) return whole;
    }
    this.#bytes = before;
    (this.bareErrors ??= new Set()).add(error);
    return this.#fields(fieldsOfError(error, true, this.#classes));
  }

  #count(bytes: number): Finding | null {
    const { maxBytes } = this.#options;
    this.#bytes += bytes;
    if (this.#bytes <= maxBytes) return null;
    return { keys: [], excess: excessOf(this.#bytes, maxBytes) };
  }
}

function within(key: string | number, found: Finding): Finding {
  found.keys.push(key);
  return found;
}

/** Getters, proxies and `toJSON` can throw. */
function unreadable(error: unknown): Finding {
  if (error instanceof RangeError && error.message.includes("call stack")) {
    return { keys: [], excess: "is nested too deeply for the call stack" };
  }
  const why = isError(error) ? String(error.message).split("\n")[0] : describe(error);
  // Such as an oversized output that a later step passes on, which keeps its small fields again.
  if (error instanceof QuorateError && error.code === "RESULT_NOT_STORED") {
    return { keys: [], excess: `contains a value that cannot be read (${why})` };
  }
  return { keys: [], part: `an object that throws when read (${why})` };
}
