/**
 * Copies results and reports between processes. The work has been done, so nothing is refused here. A part that cannot be
 * cloned arrives as a substitute of its kind, and the codec then omits, reports or refuses it as it would the original.
 */

import { types } from "node:util";
import { MAX_RESULT_BYTES } from "../../client/codec/partial-result.ts";
import { serialize, typedValue } from "../../client/codec/serialize.ts";
import { classesIn, failOnRead, type TypeNote } from "../../client/codec/type-note.ts";
import { messageOf } from "../../client/context/error-message.ts";
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import type { ClassRegistry } from "../../shared/arguments/classes.ts";
import { isPlainObject } from "../../shared/arguments/describe.ts";
import { fieldsOfError } from "../../shared/arguments/error-fields.ts";
import { gettersOf, lostPartsOf, missingIn, withLostParts } from "../../shared/arguments/lost-parts.ts";
import { kindOf, survey } from "../../shared/arguments/survey.ts";
import { withoutUnsetFields } from "../../shared/arguments/unset-fields.ts";
import { isClonedWhole, refusal } from "./values.ts";

/** A getter, proxy or `toJSON` that threw. */
interface Unreadable {
  readonly message: string;
  readonly isNotStored: boolean;
}

/** An instance of a registered class, in its stored form. */
interface Instance {
  readonly json: unknown;
  readonly types: TypeNote;
}

/** A value that needs no further work. */
interface Ready {
  readonly ready: unknown;
}

/** `error` marks the copy of an error's fields, and `opaque` an instance that cannot be kept, with its class. */
export type Substitute =
  "function" | "symbol" | "promise" | "error" | `opaque ${string}` | Unreadable | Instance | Ready;

export interface Replica {
  readonly value: unknown;
  /** The keys are placeholders in `value`. A structured clone keeps their identity. */
  readonly substitutes?: ReadonlyMap<unknown, Substitute>;
  /** The properties that objects in `value` have lost. */
  readonly lost?: ReadonlyMap<object, readonly string[]>;
}

/** A deeper value is cloned once as a trial, because decoding needs more stack than encoding. */
const SAFE_DEPTH = 200;

const FROM_ANOTHER_PROCESS = { description: "a value from another process" };
const ERROR: object = Object.create(Error.prototype, { [Symbol.toStringTag]: { value: "Error" } });

/** Returns undefined unless the value's class is registered. */
export function instanceOf(value: unknown, classes: ClassRegistry): Instance | Unreadable | undefined {
  if (typeof value !== "object" || value === null || classes.find(value) === undefined) return undefined;
  const stored = serialize(value, { maxBytes: MAX_RESULT_BYTES, classes });
  if ("problem" in stored) return { message: `an instance ${stored.problem}`, isNotStored: stored.isTooLarge };
  return { json: stored.toJSON(), types: stored.types };
}

/** Never throws. An instance of a class that is not registered becomes its `toJSON()` or its fields. */
export function replicate(root: unknown, classes: ClassRegistry): Replica {
  const lost = new Map<object, readonly string[]>();
  const copies = new Map<object, unknown>();
  const substitutes = new Map<unknown, Substitute>();
  let isDeep = false;
  const substitute = (kind: Substitute): object => {
    const placeholder = {};
    substitutes.set(placeholder, kind);
    return placeholder;
  };
  /** `given` is the value before its `toJSON`, and `source` has the fields that are copied. */
  const remember = <T extends object>(given: unknown, value: object, target: T, source: object = value): T => {
    const names = [
      ...mayLose(value),
      ...(value === given ? [] : withoutUnsetFields(given as object, value, mayLose(given))),
      ...(source === value ? [] : lostPartsOf(source)),
    ];
    if (names.length > 0) lost.set(target, missingIn(source, [...new Set(names)]));
    copies.set(value, target);
    return target;
  };
  const copy = (holder: object, key: string | number, depth: number): unknown => {
    isDeep ||= depth > SAFE_DEPTH;
    try {
      const given: unknown = Reflect.get(holder, key);
      const instance = instanceOf(given, classes);
      if (instance !== undefined) return substitute(instance);
      const value = converted(given, key);
      if (typeof value === "function") return substitute("function");
      if (typeof value === "symbol") return substitute("symbol");
      if (typeof value !== "object" || value === null || isClonedWhole(value)) return value;
      if (copies.has(value)) return copies.get(value);
      if (Array.isArray(value)) {
        const items = remember<unknown[]>(given, value, []);
        for (let at = 0; at < value.length; at++) items.push(copy(value, at, depth + 1));
        return items;
      }
      if (types.isPromise(value)) return substitute("promise");
      if (types.isMap(value)) {
        const map = remember(given, value, new Map());
        for (const entry of value) map.set(copy(entry, 0, depth + 1), copy(entry, 1, depth + 1));
        return map;
      }
      if (types.isSet(value)) {
        const set = remember(given, value, new Set());
        for (const item of value) set.add(copy([item], 0, depth + 1));
        return set;
      }
      const kind = kindOf(value, true);
      if (kind === "opaque") return substitute(`opaque ${value.constructor?.name ?? "object"}`);
      const source = kind === "Error" ? fieldsOfError(value, isBare(value, classes), classes) : value;
      // Without a prototype, `__proto__` is an ordinary key.
      const fields = remember<Record<string, unknown>>(given, value, Object.create(null), source);
      if (kind === "Error") substitutes.set(fields, "error");
      for (const name of Object.keys(source)) fields[name] = copy(source, name, depth + 1);
      return fields;
    } catch (error) {
      // The stack may have overflowed, and a truncated value must not pass as the whole.
      if (isDeep) throw error;
      const isNotStored = error instanceof QuorateError && error.code === "RESULT_NOT_STORED";
      return substitute({ message: messageOf(error), isNotStored });
    }
  };
  try {
    const value = copy({ "": root }, "", 0);
    if (isDeep) structuredClone(value);
    return { value, ...(substitutes.size > 0 && { substitutes }), ...(lost.size > 0 && { lost }) };
  } catch (error) {
    return notReplicated(error);
  }
}

function mayLose(value: unknown): readonly string[] {
  if (typeof value !== "object" || value === null) return [];
  return isPlainObject(value)
    ? lostPartsOf(value)
    : gettersOf(value).filter((name) => name !== "stack" || !isError(value));
}

function isBare(error: object, classes: ClassRegistry): boolean {
  const found = survey(error, { maxBytes: Number.POSITIVE_INFINITY, classes });
  return "bareErrors" in found && found.bareErrors?.has(error) === true;
}

function converted(value: unknown, key: string | number): unknown {
  if (typeof value !== "object" || value === null) return value;
  const { toJSON } = value as { readonly toJSON?: unknown };
  return typeof toJSON === "function" && kindOf(value, false) === "toJSON" ? toJSON.call(value, String(key)) : value;
}

/** Returns a replica that is recorded as not stored. */
export function notReplicated(cause: unknown): Replica {
  const [value, message] = [{}, `it cannot be sent to another process: ${messageOf(cause)}`];
  return { value, substitutes: new Map([[value, { message, isNotStored: true }]]) };
}

/**
 * Returns the value of a received replica, whose placeholders it replaces in place. An instance of a class that only the
 * sender has registered becomes its JSON.
 */
export function restore({ value, substitutes, lost }: Replica, classes: ClassRegistry): unknown {
  for (const [target, names] of lost ?? []) withLostParts(target, names, failOnRead(FROM_ANOTHER_PROCESS));
  if (substitutes === undefined) return value;
  const holders = new Set<object>();
  const visit = (part: unknown): unknown => {
    const kind = substitutes.get(part);
    if (kind === "error") Object.setPrototypeOf(part, ERROR);
    else if (kind !== undefined) return create(kind, classes);
    if (typeof part === "object" && part !== null && !isClonedWhole(part)) holders.add(part);
    return part;
  };
  const root = visit(value);
  for (const holder of holders) {
    if (types.isMap(holder) || types.isSet(holder)) {
      const entries = [...holder.entries()];
      holder.clear();
      for (const [key, item] of entries) {
        if (types.isMap(holder)) holder.set(visit(key), visit(item));
        else holder.add(visit(item));
      }
      continue;
    }
    for (const [name, part] of Object.entries(holder)) {
      const kind = substitutes.get(part);
      Object.defineProperty(
        holder,
        name,
        typeof kind === "object" && "message" in kind ? { get: thrower(kind) } : { value: visit(part) },
      );
    }
  }
  return root;
}

function create(kind: Substitute, classes: ClassRegistry): unknown {
  if (typeof kind === "object") {
    if ("ready" in kind) return kind.ready;
    if ("message" in kind) return { toJSON: thrower(kind) };
    const isLenient = classesIn(kind.types).some((name) => !classes.names.includes(name));
    return typedValue(kind.json, kind.types, { ...FROM_ANOTHER_PROCESS, classes, isLenient });
  }
  if (kind === "symbol") return Symbol("from another process");
  if (kind.startsWith("opaque "))
    return Object.create({ constructor: { name: kind.slice("opaque ".length) }, state: null });
  const refuse = (): never => {
    throw refusal(`a ${kind} from another process cannot be used: return plain data`);
  };
  if (kind === "function") return refuse;
  const promise = new Promise(refuse);
  promise.catch(() => undefined);
  return promise;
}

function thrower({ message, isNotStored }: Unreadable): () => never {
  return () => {
    throw isNotStored ? new QuorateError("RESULT_NOT_STORED", GrpcStatus.dataLoss, message) : new Error(message);
  };
}
