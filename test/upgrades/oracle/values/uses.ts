/** What programs do with a value. The uses follow from the value itself, so each sample gets all that apply to it. */
import { hash } from "node:crypto";
import { inspect, isDeepStrictEqual } from "node:util";
import { prepareValue } from "pg/lib/utils.js";
import pino from "pino";
import { z } from "zod";

/** Returns its outcome as text, which must not depend on paths or times. */
export type Use = (value) => string;

const MAX_TEXT_LENGTH = 120;
/** Of an object with more fields, such as a socket, programs read none. */
const MAX_INNER_FIELDS = 16;

let line = "";
const logger = pino({ base: null, timestamp: false }, { write: (text) => (line = text) });

export const isError = (value: unknown): value is Error => value instanceof Error;

/** @param original an equal value that has not been stored */
export function usesOf(original, own = {}): Map<string, Use> {
  const json = JSON.parse(JSON.stringify(original, withoutCycles()));
  const reads = pathsOf(original).map((path) => [
    `read ${path.join(".")}`,
    (value) => summary(path.reduce((part, name) => part?.[name], value)),
  ]);
  const schema = schemaOf(original, json);
  const uses = {
    ...Object.fromEntries(reads),
    "read an unknown field": (value) => summary(value.unknownField),
    "log it": (value) => logged(value),
    "log it as a field": (value) => logged({ [isError(original) ? "err" : "value"]: value }),
    "validate it": (value) => schema.safeParse(value).success,
    "compare it with the original": (value) => isDeepStrictEqual(value, original),
    "compare it with its JSON": (value) => isDeepStrictEqual(value, json),
    "test its class": (value) => value instanceof original.constructor,
    "spread it": (value) => Object.keys({ ...value }).join(),
    "convert it to text": (value) => `${value}`,
    "pass it to pg": (value) => prepareValue(value),
    ...own,
  };
  return new Map(Object.entries(uses).map(([name, use]) => [name, (value) => outcomeOf(use, value)]));
}

function outcomeOf(use, value): string {
  try {
    // A stack trace has the path of a checkout.
    const text = String(use(value)).replaceAll(/(\\n|\n) {4}at (?:(?!\\n|["\n]).)*/g, "");
    const start = text.slice(0, MAX_TEXT_LENGTH).replaceAll("\n", "\\n");
    return text.length <= MAX_TEXT_LENGTH ? start : `${start}… ${hash("sha1", text).slice(0, 8)}`;
  } catch (error) {
    return `throws ${error.code ?? error.name}`;
  }
}

function logged(value): string {
  logger.info(value);
  return line.trimEnd();
}

/** Reads no part of an object, since each part has its own use. */
function summary(value): string {
  if (typeof value === "function") return "a function";
  if (typeof value !== "object" || value === null || value instanceof Date) return inspect(value);
  return Array.isArray(value) ? `an array of ${value.length}` : Object.prototype.toString.call(value);
}

/** Returns the public fields and getters, set or not. Of a list, and of an object that serves as one, it takes the first item. */
function fieldsOf(value): string[] {
  if (typeof value !== "object" || value === null || value instanceof Promise || ArrayBuffer.isView(value)) return [];
  const names = new Set<string>();
  for (let at = value; at !== null && at !== Object.prototype; at = Object.getPrototypeOf(at)) {
    for (const [name, field] of Object.entries(Object.getOwnPropertyDescriptors(at))) {
      if (field.get !== undefined || (at === value && typeof field.value !== "function")) names.add(name);
    }
  }
  return [...names].filter((name) => !/^[$_]|^stack$|(^|\.)[1-9]\d*(\.|$)/.test(name));
}

/** Returns the paths of two levels of fields. An item of a list is no level. */
function pathsOf(value, levels = 2): string[][] {
  return fieldsOf(value).flatMap((name) => {
    const part = value[name];
    const below = name === "0" ? levels : levels - 1;
    const inner = below > 0 && fieldsOf(part).length <= MAX_INNER_FIELDS ? pathsOf(part, below) : [];
    return [[name], ...inner.map((path) => [name, ...path])];
  });
}

/** Returns the schema that a program would write for the value's JSON, in which an unset field is optional. */
function schemaOf(original, json) {
  if (typeof json !== "object") return z.string();
  if (Array.isArray(json)) return z.array(z.looseObject({}));
  const names = fieldsOf(original).filter((name) => name in json || original[name] === undefined);
  return z.object(Object.fromEntries(names.map((name) => [name, z.unknown().optional()])));
}

function withoutCycles() {
  const seen = new Set();
  return (_, part) => {
    if (typeof part === "bigint") return String(part);
    if (typeof part !== "object" || part === null) return part;
    return seen.has(part) ? undefined : (seen.add(part), part);
  };
}

/** Describes a value's state, to tell whether storing it has changed it. */
export function stateOf(value): string {
  return inspect([value, value.modifiedPaths?.(), value.changed?.()], { depth: 3, maxArrayLength: 3 });
}
