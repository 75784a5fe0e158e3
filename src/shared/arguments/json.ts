/**
 * Serializes arguments as JSON. A value that would lose its contents is rejected.
 *
 * Three conventions of `JSON.stringify` are kept, because callers rely on them: `toJSON` is honoured (a `Date` becomes
 * its ISO string), properties that are `undefined` are omitted, and a class instance is written as its fields.
 */

import { isError } from "../../errors.ts";
import { invalidArgument, type Rule } from "./check.ts";
import { describe, isPlainObject, tagOf } from "./describe.ts";
import { isExact } from "./exact-json.ts";
import { accessor, hidesState, survey } from "./survey.ts";
import { warnOnce } from "./warning.ts";

interface Loss {
  /** The path from the root value, such as `.items[2].price`. */
  readonly path: string;
  readonly value: unknown;
  readonly remedy: string;
  /** Set if the receiver gets all of the data, but in a different shape. */
  readonly keepsData?: true;
}

/** No backend accepts a larger value or message by default. */
const MAX_JSON_BYTES = 128 * 2 ** 20;

/** @throws QuorateError `INVALID_ARGUMENT` with the path of the first part whose contents JSON would lose */
export function stringifyExact(value: unknown, call: string, name: string, maxBytes?: number): string {
  checkJson(value, call, name, maxBytes);
  return serializing(call, name, () => JSON.stringify(value));
}

/** Accepts a value that can be serialized as JSON without losing data. */
export const jsonValue: Rule = (value, call, name) => checkJson(value, call, name);

function checkJson<T>(value: T, call: string, name: string, maxBytes: number = MAX_JSON_BYTES): T {
  const found = survey(value, { maxBytes, isPlain: true, isArgument: true });
  if ("isJson" in found && found.isJson) return value;
  if ("problem" in found && found.isTooLarge) {
    throw invalidArgument(`${call}: ${name} ${found.problem}; store the data separately and pass a reference`);
  }
  const loss = serializing(call, name, () => findLoss(value, "", []));
  if (loss !== null && !loss.keepsData) {
    throw invalidArgument(`${call}: ${name} is not a JSON value (${located(loss)}): ${loss.remedy}`);
  }
  if ("problem" in found) throw invalidArgument(`${call}: ${name} ${found.problem}; give plain data`);
  return value;
}

/**
 * Describes a part of `value` that JSON would lose or, for bytes, distort. Returns null if there is none.
 * Getters and `toJSON` can throw.
 */
export function describeLoss(value: unknown): string | null {
  const loss = findLoss(value, "", []);
  return loss === null || (loss.keepsData && !ArrayBuffer.isView(loss.value)) ? null : located(loss);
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
    if (isRewritten(source)) warnInexact(source, value);
  });
}

/**
 * Like `JSON.parse`, but returns a bigint for an integer that JavaScript would round or write with other digits.
 * @throws SyntaxError
 */
export function parseWithBigInts(text: string): unknown {
  return parseChecking(text, (source) => (isRewritten(source) ? BigInt(source.replace(/\.0+$/, "")) : undefined));
}

/** Calls `check` for each number beyond 2^53 that JavaScript would write differently. It may return a replacement. */
function parseChecking(text: string, check: (source: string, value: number) => unknown): unknown {
  if (!LONG_NUMBER.test(text)) return JSON.parse(text) as unknown;
  return JSON.parse(text, (_key, value: unknown, context?: { readonly source?: string }) => {
    if (typeof value !== "number" || Math.abs(value) <= Number.MAX_SAFE_INTEGER) return value;
    const source = context?.source ?? String(value);
    return source === JSON.stringify(value) ? value : (check(source, value) ?? value);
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

function warnInexact(source: string, value: number): void {
  const subject = "a stored value or message";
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
function findLoss(given: unknown, key: string | number, ancestors: object[]): Loss | null {
  if (typeof given === "string" || typeof given === "boolean" || given === null || Number.isFinite(given)) return null;
  if (ArrayBuffer.isView(given)) {
    const loss = { path: "", value: given, remedy: "encode bytes as a base64 string" };
    return tagOf(given) === "DataView" ? loss : { ...loss, keepsData: true };
  }
  const toJson: unknown = Reflect.get(Object(given) as object, "toJSON");
  const value: unknown = typeof toJson === "function" ? toJson.call(given, String(key)) : given;
  if (value === null && tagOf(given) === "Date") return { path: "", value: given, remedy: "give a valid date" };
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
    const loss = findLoss((value as Readonly<Record<string, unknown>>)[inner], inner, ancestors);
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
  const hasHiddenContent = DATA_TYPES.has(tag) || hidesState(value);
  return hasHiddenContent ? "convert it to an array, a plain object or a string" : null;
}

const DATA_TYPES = new Set(["Map", "Set", "ArrayBuffer", "SharedArrayBuffer", "Date", "RegExp", "Error", "Promise"]);
