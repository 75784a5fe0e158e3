/**
 * Serializes arguments as JSON. A value that would lose its contents is rejected, and any other change causes a warning.
 *
 * Three conventions of `JSON.stringify` are kept, because callers rely on them: `toJSON` is honoured (a `Date` becomes
 * its ISO string), properties that are `undefined` are omitted, and a class instance is written as its fields.
 */

import { isError } from "../../errors.ts";
import { invalidArgument, type Rule } from "./check.ts";
import { describe, isPlainObject } from "./describe.ts";
import { isExact } from "./exact-json.ts";
import { hasWarned, warnConverted, warnOnce } from "./warning.ts";

interface Loss {
  /** The path from the root value, such as `.items[2].price`. */
  readonly path: string;
  readonly value: unknown;
  readonly remedy: string;
  /** Set if the receiver gets all of the data, but in a different shape. */
  readonly keepsData?: true;
}

/** The state of a search for losses. */
interface Walk {
  readonly ancestors: object[];
  /** Reports the first valid `Date` as a loss. Otherwise dates only set `hasDate`, so that no path is built for them. */
  readonly stopsAtDate: boolean;
  hasDate: boolean;
}

/** Asks for a warning if a value contains a `Date`, which its reader receives as a string. */
export interface DateWarning {
  /** What holds the values, such as `queue "mail"`. Each owner is reported once. */
  readonly owner: string;
  readonly remedy: string;
}

/** @throws QuorateError `INVALID_ARGUMENT` with the path of the first part whose contents JSON would lose */
export function stringifyExact(value: unknown, call: string, name: string, dates?: DateWarning): string {
  checkJson(value, call, name, dates);
  return serializing(call, name, () => JSON.stringify(value));
}

/** Accepts a value that can be serialized as JSON without losing data. */
export const jsonValue: Rule = (value, call, name) => checkJson(value, call, name);

/** Like `jsonValue`, with an optional warning about dates. */
export function checkJson<T>(value: T, call: string, name: string, dates?: DateWarning): T {
  const loss = serializing(call, name, () => search(value, name, dates));
  if (loss === null) return value;
  if (!loss.keepsData) throw invalidArgument(`${call}: ${name} is not a JSON value (${located(loss)}): ${loss.remedy}`);
  warnConverted(call, name, `is changed by JSON (${located(loss)}): ${loss.remedy}`);
  return value;
}

/**
 * Describes a part of `value` that JSON would change, or returns null if there is none. Getters and `toJSON` can throw.
 */
export function describeLoss(value: unknown, dates?: DateWarning & { readonly name: string }): string | null {
  const loss = search(value, dates?.name ?? "", dates);
  return loss === null ? null : located(loss);
}

/** Returns the value's loss, if any. Warns about a date unless the value has a worse problem. */
function search(value: unknown, name: string, dates: DateWarning | undefined): Loss | null {
  const walk: Walk = { ancestors: [], stopsAtDate: false, hasDate: false };
  const loss = findLoss(value, "", walk);
  if (!walk.hasDate || dates === undefined || (loss !== null && !loss.keepsData)) return loss;
  const subject = `${dates.owner} has a Date`;
  if (hasWarned("QUORATE_DATE_AS_STRING", subject)) return loss;
  const path = findLoss(value, "", { ancestors: [], stopsAtDate: true, hasDate: false })?.path ?? "";
  const problem = `${path === "" ? "is a Date" : `has a Date at ${path}`}, which is read back as a string`;
  warnOnce(`${dates.owner}: ${name} ${problem}: ${dates.remedy}`, "QUORATE_DATE_AS_STRING", subject);
  return loss;
}

function located({ path, value }: Loss): string {
  return path === "" ? describe(value) : `${describe(value)} at ${path}`;
}

/**
 * Matches a number that may be rounded or may overflow when parsed. Most documents have none, and are parsed without a
 * reviver.
 */
const LONG_NUMBER = /(?<![.\w"])(?:\d{16}|\d+(?:\.\d+)?[eE]\+?\d{3})/;

/**
 * Parses JSON from a caller. Rejects a number that would overflow, and an integer that would be read or written back as
 * another one: 2^60 is a double, but JavaScript writes it as 1152921504606847000.
 * @throws SyntaxError, RangeError
 */
export function parseExact(text: string): unknown {
  return parseChecking(text, (source, value) => {
    if (isRounded(source, value) || isRewritten(source)) throw inexact(source, value);
  });
}

/**
 * Like `parseExact`, for a value whose writer cannot correct it. An integer that a double holds only causes a warning.
 * @throws SyntaxError, RangeError
 */
export function parseStored(text: string): unknown {
  return parseChecking(text, (source, value) => {
    if (isRounded(source, value)) throw inexact(source, value);
    if (isRewritten(source)) warnInexact("a stored value or message", source, value);
  });
}

/**
 * Like `JSON.parse`, but warns once for each `subject` about an integer that changes.
 * @throws SyntaxError
 */
export function parseOrWarn(text: string, subject: string): unknown {
  return parseChecking(text, (source, value) => {
    if (isRewritten(source)) warnInexact(subject, source, value);
  });
}

/** Calls `check` for each number beyond 2^53 that JavaScript would write differently. */
function parseChecking(text: string, check: (source: string, value: number) => void): unknown {
  if (!LONG_NUMBER.test(text)) return JSON.parse(text) as unknown;
  return JSON.parse(text, (_key, value: unknown, context?: { readonly source?: string }) => {
    if (typeof value !== "number" || Math.abs(value) <= Number.MAX_SAFE_INTEGER) return value;
    const source = context?.source ?? String(value);
    if (source !== JSON.stringify(value)) check(source, value);
    return value;
  }) as unknown;
}

function isRounded(source: string, value: number): boolean {
  return !Number.isFinite(value) || (/^-?\d+$/.test(source) && BigInt(source) !== BigInt(value));
}

/** A number with an exponent is a float, whose last digits differ between languages. Decimal types append ".0" to an integer. */
function isRewritten(source: string): boolean {
  return /^-?\d+(\.0+)?$/.test(source) && !isExact(source);
}

function inexact(source: string, value: number): RangeError {
  return new RangeError(`the number ${describe(source)} would be read as ${value}; write it as a string`);
}

function warnInexact(subject: string, source: string, value: number): void {
  const message = `${subject} has the number ${describe(source)}, which becomes ${value} in JavaScript; write it as a string`;
  warnOnce(message, "QUORATE_INEXACT_NUMBER", `${subject} has an inexact number`);
}

/**
 * Runs `run` and converts its errors to `INVALID_ARGUMENT`. Getters and `toJSON` can throw, and deep nesting overflows
 * the stack.
 */
function serializing<T>(call: string, name: string, run: () => T): T {
  try {
    return run();
  } catch (error) {
    const why = isError(error) ? error.message : describe(error);
    throw invalidArgument(`${call}: ${name} is not a JSON value (${why}): give plain data`);
  }
}

/**
 * Returns the first part of a value that loses data in JSON, or else the first that changes shape, or null if there is
 * neither.
 */
function findLoss(given: unknown, key: string | number, walk: Walk): Loss | null {
  if (typeof given === "string" || typeof given === "boolean" || given === null || Number.isFinite(given)) return null;
  if (ArrayBuffer.isView(given)) {
    const loss = { path: "", value: given, remedy: "encode bytes as a base64 string" };
    return tagOf(given) === "DataView" ? loss : { ...loss, keepsData: true };
  }
  const toJson: unknown = Reflect.get(Object(given) as object, "toJSON");
  const value: unknown = typeof toJson === "function" ? toJson.call(given, String(key)) : given;
  if (typeof toJson === "function" && tagOf(given) === "Date") {
    if (value === null || walk.stopsAtDate) return { path: "", value: given, remedy: "give a valid date" };
    walk.hasDate = true;
  }
  const { ancestors } = walk;
  if (value === undefined && typeof key === "string" && ancestors.length > 0) return null;
  const remedy = remedyFor(value);
  if (remedy !== null) {
    // These cases lose no data: `undefined` in an array becomes null, and a property that is a method or a symbol holds
    // no data.
    const isMember = typeof key === "string" && (typeof value === "function" || typeof value === "symbol");
    const keepsData = ancestors.length > 0 && (value === undefined || isMember);
    return { path: "", value, remedy, ...(keepsData && { keepsData }) };
  }
  if (typeof value !== "object" || value === null) return null;
  if (ancestors.includes(value)) return { path: "", value, remedy: "remove the circular reference" };
  ancestors.push(value);
  let change: Loss | null = null;
  for (const inner of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    const loss = findLoss((value as Readonly<Record<string, unknown>>)[inner], inner, walk);
    if (loss === null || (loss.keepsData && change !== null)) continue;
    change = { ...loss, path: accessor(inner) + loss.path };
    if (!loss.keepsData) return change;
  }
  ancestors.pop();
  return change;
}

/**
 * Returns advice for a value that JSON cannot represent, or null for any other value. Nested values are not checked.
 */
function remedyFor(value: unknown): string | null {
  if (typeof value === "string" || typeof value === "boolean" || value === null) return null;
  if (typeof value === "number") return Number.isFinite(value) ? null : "give a finite number, a string or null";
  if (typeof value === "bigint") return "convert the BigInt to a string";
  if (typeof value !== "object") return "give null, or leave it out";
  if (Array.isArray(value) || isPlainObject(value)) return null;
  const tag = tagOf(value);
  if (tag === "Promise") return "await the promise first";
  if (tag === "Number" || tag === "String" || tag === "Boolean") return remedyFor(value.valueOf());
  const hasHiddenContent = DATA_TYPES.has(tag) || (Object.keys(value).length === 0 && hasMembers(value));
  return hasHiddenContent ? "convert it to an array, a plain object or a string" : null;
}

/** Whether an instance or its classes have a property, getter or method that could expose private state. */
function hasMembers(value: object): boolean {
  const prototype = Object.getPrototypeOf(value) as object | null;
  return prototype !== null && (Reflect.ownKeys(value).some((key) => key !== "constructor") || hasMembers(prototype));
}

const DATA_TYPES = new Set(["Map", "Set", "ArrayBuffer", "SharedArrayBuffer", "Date", "RegExp", "Error", "Promise"]);

/** Returns the built-in type tag, such as "Map". Unlike `instanceof`, this works across realms. */
export function tagOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

function accessor(key: string | number): string {
  return typeof key === "string" && /^\w{1,40}$/.test(key) ? `.${key}` : `[${describe(key)}]`;
}
