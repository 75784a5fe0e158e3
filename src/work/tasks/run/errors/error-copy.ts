/**
 * Describes what a step has thrown as bounded JSON, and records which parts it leaves out. `error-reviver.ts` makes an error
 * of that again.
 *
 * Plain data is copied whole, with the errors, registered instances and decimals in it, and any other object only by the
 * fields that describe a response (`shared/arguments/error-filters.ts`).
 */

import { serialize } from "../../../../client/codec/serialize.ts";
import { errorCopies, isError } from "../../../../errors.ts";
import type { ClassRegistry } from "../../../../shared/arguments/classes.ts";
import {
  CREDENTIAL,
  hasCredential,
  holdsCredential,
  isCredentialList,
  isHeaders,
  isWithheld,
  keepsEmptyItem,
  keepsHeader,
  REQUEST_FIELD,
  RESPONSE_FIELD,
  scalarJsonOf,
} from "../../../../shared/arguments/error-filters.ts";
import { gettersOf, lostPartsOf } from "../../../../shared/arguments/lost-parts.ts";
import { lineageOf } from "../../format/steps/error-lineage.ts";
import type { ObjectCopy, PlainStep, ValueCopy } from "../../format/steps/step-format.ts";
import { type TaskError, toTaskError } from "../../format/task/task-error.ts";
import type { ClassMatch, ErrorCatalog } from "../../store/options/error-catalog.ts";
import { type CopySource, classesOf } from "./stored-classes.ts";

/** The most characters of JSON for the plain properties of the thrown error, and for all else that it references. */
const MAX_DATA_LENGTH = 4_096;
const MAX_DETAILS_LENGTH = 8_192;
/** Replaces both for the details of a `large` copy. */
const MAX_LARGE_LENGTH = 65_536;
const MAX_DEPTH = 6;
/** For plain data. A cycle would overflow the stack before it exceeds `MAX_LARGE_LENGTH`. */
const MAX_DATA_DEPTH = 1_000;
const MAX_LOST_NAMES_LENGTH = 512;
const TEXTS = new Set(["name", "message", "stack"]);

/** A `large` copy has more space for its data. */
export type CopyExtent = "full" | "large";

/** What each revived error was made from, so that a copy of it names the classes that this worker lacks. */
const sources = new WeakMap<object, CopySource>();
let copying = false;

export function rememberCopy(error: Error, source: CopySource): void {
  errorCopies.add(error);
  sources.set(error, source);
}

/** Returns the class of a thrown object. A revived error may have only an ancestor of its original's, or none. */
export function classOf(thrown: unknown): ClassMatch | undefined {
  if (typeof thrown !== "object" || thrown === null) return undefined;
  const source = sources.get(thrown);
  return source === undefined ? { at: 0, prototype: Object.getPrototypeOf(thrown) } : source.match;
}

/** Whether `failureOf`, and not the application, is reading an error. */
export function isCopying(): boolean {
  return copying;
}

/**
 * Returns the fields of a step that has thrown. Never throws.
 * @param listed the sources of stable names, in order of preference
 */
export function failureOf(
  thrown: unknown,
  extent: CopyExtent = "full",
  listed: readonly ErrorCatalog[] = [],
  classes?: ClassRegistry,
): Pick<PlainStep, "state" | "error" | "thrown"> {
  const failure = { state: "failed", error: toTaskError(thrown) } as const;
  const maxLength = maxValueLength(extent);
  copying = true;
  try {
    if (!isError(thrown) && lengthAsData("", thrown, maxLength, "headers") <= maxLength) {
      return { ...failure, thrown: { value: asJson(thrown) } };
    }
    const object = typeof thrown === "object" && thrown !== null ? thrown : {};
    return { ...failure, thrown: new Copier(extent, listed, classes).thrown(object, failure.error) };
  } catch {
    // A getter or a proxy threw.
    return failure;
  } finally {
    copying = false;
  }
}

function maxValueLength(extent: CopyExtent): number {
  return extent === "large" ? MAX_LARGE_LENGTH : MAX_DATA_LENGTH;
}

interface Field {
  readonly key: string | symbol;
  readonly value: unknown;
  readonly isHidden: boolean;
  readonly isAccessor: boolean;
}

class Copier {
  #freeLength: number;
  readonly #maxLength: number;
  readonly #maxNamesLength: number;
  readonly #ancestors = new Set<object>();
  readonly #listed: readonly ErrorCatalog[];
  readonly #classes: ClassRegistry | undefined;

  constructor(extent: CopyExtent, listed: readonly ErrorCatalog[], classes: ClassRegistry | undefined) {
    this.#classes = classes;
    this.#listed = listed;
    this.#maxLength = maxValueLength(extent);
    this.#freeLength = Math.max(this.#maxLength, MAX_DETAILS_LENGTH);
    this.#maxNamesLength = extent === "large" ? MAX_DATA_LENGTH : MAX_LOST_NAMES_LENGTH;
  }

  /** Stores the plain properties, also those that have lost a credential. */
  thrown(error: object, texts: TaskError): NonNullable<PlainStep["thrown"]> {
    const fields = errorFields(error, texts.message);
    let freeLength = MAX_DATA_LENGTH;
    const plain = fields
      .flatMap(({ key, value, isHidden }) =>
        typeof key !== "string" || key === "cause" || (isHidden && key !== "code")
          ? []
          : [{ key, value, length: key.length + lengthAsData(key, value, MAX_DATA_LENGTH, "headers") }],
      )
      .filter(({ length }) => length <= MAX_DATA_LENGTH)
      .sort((a, b) => a.length - b.length)
      .filter(({ length }) => (freeLength -= length + 4) >= 0);
    const properties = asJson(Object.fromEntries(plain.map(({ key, value }) => [key, value])));
    const rest = fields.filter(({ key }) => !Object.hasOwn(properties, key));
    const details = this.#details(error, rest);
    for (const [name, copy, kind] of details.fields) {
      const wasData =
        kind === "own" && name !== "cause" && copy[0] === "object" && isData(name, Reflect.get(error, name));
      if (wasData && (freeLength -= JSON.stringify(dataOf(copy)).length) >= 0) properties[name] = dataOf(copy);
    }
    return { ...classesOf(error, sources.get(error), this.#listed), properties, details };
  }

  #details(error: object, fields: readonly Field[]): ObjectCopy {
    const source = sources.get(error)?.copy;
    const members = [...(source?.details?.members ?? [])];
    const owners = [error];
    let at = error;
    for (const _ of (source === undefined && lineageOf(error).subclasses) || []) {
      at = Object.getPrototypeOf(at);
      owners.push(at);
      members.push(...Object.getOwnPropertyNames(at).filter((name) => name !== "constructor"));
    }
    if (source === undefined) fields = withGetters(error, owners, fields, this.#classes);
    for (const key of source?.details?.lost ?? []) {
      if (!Object.hasOwn(error, key)) fields = [...fields, { key, value: undefined, isHidden: true, isAccessor: true }];
    }
    const { length } = members.join("','");
    const fits = length <= MAX_LOST_NAMES_LENGTH && this.#take(length);
    const inheritsSymbols =
      owners.length === 1
        ? source?.details?.inheritsSymbols
        : owners.slice(1).some((owner) => Object.getOwnPropertySymbols(owner).length > 0);
    return { ...this.#object(error, fields, () => true), members: fits ? members : undefined, inheritsSymbols };
  }

  #object(object: object, fields: readonly Field[], isAllowed: (name: string) => boolean): ObjectCopy {
    const copied: ObjectCopy["fields"][number][] = [];
    const withInstances: typeof copied = [];
    const lost: string[] = [];
    let [lostLength, hasSymbols, isIncomplete] = [0, false, false];
    this.#ancestors.add(object);
    for (const { key, value, isHidden, isAccessor } of fields.toSorted((a, b) => rankOf(a) - rankOf(b))) {
      const name = typeof key === "string" ? key : Symbol.keyFor(key);
      const copy = name !== undefined && !isAccessor && isAllowed(name) ? this.#value(name, value) : null;
      if (name !== undefined && copy !== null) {
        const list = hasInstance(copy) ? withInstances : copied;
        list.push([name, copy, typeof key === "symbol" ? "symbol" : isHidden ? "hidden" : "own"]);
        if (list === copied) continue;
      }
      if (typeof key === "symbol") hasSymbols = true;
      else if ((lostLength += key.length + 3) <= this.#maxNamesLength) lost.push(key);
      else isIncomplete = true;
    }
    this.#ancestors.delete(object);
    this.#freeLength -= Math.min(lostLength, this.#maxNamesLength);
    const unnamed = isIncomplete ? "any" : hasSymbols ? "symbols" : undefined;
    return { fields: copied, lost, unnamed, ...(withInstances.length > 0 && { withInstances }) };
  }

  #value(name: string, value: unknown, listName = ""): ValueCopy | null {
    if (!this.#take(name.length + 24)) return null;
    if (value === undefined) return ["undefined"];
    // It repeats the message, and `zod-error.ts` replaces it.
    if (name === "_zod") return null;
    // Handlers test whether a request was made.
    if (name === "request" && typeof value === "object" && value !== null)
      return ["object", { fields: [], lost: [], unnamed: "any" }];
    if (isWithheld(name)) return null;
    const length = lengthAsData(name, value, this.#maxLength, "all");
    if (length <= this.#maxLength && this.#take(length)) return ["json", asJson(value)];
    if (typeof value === "number") return ["number", String(value)];
    if (typeof value === "bigint") return this.#take(String(value).length) ? ["bigint", String(value)] : null;
    if (typeof value !== "object" || value === null) return null;
    if (this.#ancestors.has(value) || this.#ancestors.size >= MAX_DEPTH) return null;
    if (Object.getPrototypeOf(value) === Date.prototype) return ["date", String(Number(value))];
    if (isError(value)) return this.#error(value);
    if (this.#classes?.find(value) !== undefined) return this.#instance(name, value);
    const scalar = scalarJsonOf(value);
    if (scalar !== undefined) return this.#value(name, scalar);
    if (Array.isArray(value)) {
      // The items of a validation error are instances, which keep their message and type.
      if (name !== "errors" && !value.every(isError) && !this.#isData(name, value)) return null;
      const elements = value.map((element) => this.#value("", element, name));
      return elements.every((element) => element !== null) ? ["array", elements] : null;
    }
    return this.#response(name, value, listName);
  }

  /** `fromJSON` needs all of the JSON, so an instance with a credential is lost whole. */
  #instance(name: string, instance: object): ValueCopy | null {
    const stored = serialize(instance, { maxBytes: this.#maxLength, classes: this.#classes });
    if ("problem" in stored || hasCredential(name, stored.toJSON())) return null;
    const copy = ["instance", stored.toJSON(), stored.types] as const;
    return this.#take(JSON.stringify(copy).length) ? copy : null;
  }

  #error(error: Error): ValueCopy | null {
    const { name, message } = toTaskError(error);
    const head = { ...classesOf(error, sources.get(error), this.#listed), name, message };
    if (!this.#take(JSON.stringify(head).length)) return null;
    return ["error", { ...head, details: this.#details(error, errorFields(error, message)) }];
  }

  #response(name: string, object: object, listName: string): ValueCopy | null {
    if (ArrayBuffer.isView(object)) return null;
    const tag = Object.prototype.toString.call(object);
    if (tag === "[object Headers]") {
      const headers = fieldsOf(Object.fromEntries(object as Headers));
      return ["headers", this.#object(object, headers, (header) => keepsHeader(header))];
    }
    const isAllowed = (field: string): boolean => (isHeaders(name) ? keepsHeader(field) : RESPONSE_FIELD.test(field));
    const fields = fieldsOf(object);
    // `Response` has getters on its prototype.
    if (tag === "[object Response]") {
      const { status, statusText, ok, headers } = object as Response;
      fields.push(...fieldsOf({ status, statusText, ok, headers }));
    }
    for (const key of isPlain(object) ? [] : gettersOf(object)) {
      if (!fields.some((field) => field.key === key))
        fields.push({ key, value: undefined, isHidden: true, isAccessor: true });
    }
    // What is plain data apart from its credentials loses only those.
    const isAllAllowed = this.#isData(name, object);
    const copy = this.#object(object, fields, (field) => isAllAllowed || isAllowed(field));
    if (copy.fields.length === 0 && !isAllAllowed && !keepsEmptyItem(listName, object)) return null;
    return ["object", isPlain(object) ? copy : { ...copy, unnamed: "any" }];
  }

  #isData(name: string, value: unknown): boolean {
    const isCopied = (part: object): boolean =>
      isError(part) ||
      part instanceof Date ||
      this.#classes?.find(part) !== undefined ||
      scalarJsonOf(part) !== undefined;
    return lengthAsData(name, value, this.#maxLength, isCopied) <= this.#maxLength;
  }

  #take(length: number): boolean {
    if (length > this.#freeLength) return false;
    this.#freeLength -= length;
    return true;
  }
}

/** An object or an error lists such fields itself. */
function hasInstance(copy: ValueCopy): boolean {
  return copy[0] === "instance" || (copy[0] === "array" && copy[1].some(hasInstance));
}

/** Small values are copied first, because handlers mostly branch on codes. */
function rankOf({ key, value }: Field): number {
  if (typeof value === "object" && value !== null) return key === "cause" ? 1 : 2;
  return typeof value === "string" && value.length > 256 ? 3 : 0;
}

function fieldsOf(object: object): Field[] {
  return Reflect.ownKeys(object).map((key) => {
    const descriptor = Object.getOwnPropertyDescriptor(object, key) ?? {};
    return { key, value: descriptor.value, isHidden: !descriptor.enumerable, isAccessor: !("value" in descriptor) };
  });
}

/** Adds the values of the getters of `owners`, which may need private fields. */
function withGetters(
  error: object,
  owners: readonly object[],
  fields: readonly Field[],
  classes: ClassRegistry | undefined,
): Field[] {
  const all = new Map(fields.map((field) => [field.key, field]));
  const seen = new Set<Field["key"]>([...TEXTS, "code", "constructor"]);
  for (const { key, isAccessor, isHidden } of owners.flatMap(fieldsOf)) {
    if (seen.has(key)) continue;
    seen.add(key);
    if (!isAccessor) continue;
    try {
      const value: unknown = Reflect.get(error, key);
      if (value instanceof Promise) value.catch(() => undefined);
      // Any other value may not survive, whereas a listed class can compute it again.
      else if (
        all.has(key) ||
        isError(value) ||
        value === undefined ||
        isData("", value) ||
        classes?.find(Object(value))
      ) {
        all.set(key, { key, value, isHidden, isAccessor: false });
      }
    } catch {
      // The getter has no value to keep.
    }
  }
  return [...all.values()];
}

/** Includes an inherited `code`, and a message that `storedMessage` has shortened. */
function errorFields(error: object, storedMessage: string): Field[] {
  const { code, message } = error as { readonly code?: unknown; readonly message?: unknown };
  const fields = fieldsOf(error).filter(({ key }) => typeof key !== "string" || !(TEXTS.has(key) || key === "code"));
  if (code !== undefined) fields.push({ key: "code", value: code, isHidden: false, isAccessor: false });
  if (typeof message === "string" && message !== storedMessage) {
    fields.push({ key: "message", value: message, isHidden: true, isAccessor: false });
  }
  return fields;
}

/**
 * Returns about the length of a value as JSON, or more than `maxLength` if it is not plain data or holds a credential.
 * @param suspects the fields whose name is enough to make them a credential. An application's own data may use such names.
 * A function stands for none, and accepts the objects beyond JSON that may be in the data.
 */
function lengthAsData(
  name: string,
  value: unknown,
  maxLength: number,
  suspects: "all" | "headers" | "none" | ((part: object) => boolean),
  depth = 0,
): number {
  if (typeof suspects === "function") {
    if (typeof value === "bigint" || typeof value === "number") return String(value).length;
    if (typeof value === "object" && value !== null && suspects(value)) return 1;
  }
  if (typeof value === "string") {
    return value.length > maxLength || holdsCredential(name, value, suspects === "all")
      ? Number.POSITIVE_INFINITY
      : JSON.stringify(value).length;
  }
  if (value === null || typeof value === "boolean" || Number.isFinite(value)) return JSON.stringify(value).length;
  if (typeof value !== "object" || maxLength < 0 || depth > MAX_DATA_DEPTH) return Number.POSITIVE_INFINITY;
  if (!isPlain(value) && !Array.isArray(value)) return Number.POSITIVE_INFINITY;
  if (isCredentialList(name, value)) return Number.POSITIVE_INFINITY;
  // JSON would drop the getters that stand for what a step's result has lost.
  if (typeof suspects !== "function" && lostPartsOf(value).length > 0) return Number.POSITIVE_INFINITY;
  if (suspects === "headers" && REQUEST_FIELD.test(name)) suspects = "all";
  let length = 2;
  for (const [key, field] of Object.entries(value)) {
    if (field === undefined && !Array.isArray(value)) continue;
    if (field !== null && (suspects === "all" || (suspects === "headers" && isHeaders(name))) && CREDENTIAL.test(key))
      return Number.POSITIVE_INFINITY;
    length += key.length + 4;
    length += lengthAsData(key, field, maxLength - length, suspects, depth + 1);
    if (length > maxLength) break;
  }
  return length;
}

function isData(name: string, value: unknown): boolean {
  return lengthAsData(name, value, MAX_DATA_LENGTH, "none") <= MAX_DATA_LENGTH;
}

function dataOf(copy: ValueCopy): unknown {
  return copy[0] === "object"
    ? Object.fromEntries(copy[1].fields.map(([name, field]) => [name, dataOf(field)]))
    : copy[1];
}

function isPlain(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Copies at once, because the handler may change the error before it is stored. */
function asJson<T>(value: T): T {
  return JSON.parse(JSON.stringify(value));
}
