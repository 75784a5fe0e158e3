/** Walks the values of entities: to find an instance that would lose its class, and to compare the arguments of two calls. */
import { isError } from "../../errors.ts";
import { type ClassRegistry, jsonOfInstance } from "../../shared/arguments/classes.ts";
import { builtInPrototypeOf, isPlainObject, tagOf } from "../../shared/arguments/describe.ts";
import { accessor } from "../../shared/arguments/survey.ts";

/** Only deeper parts are remembered, which ends a cycle and costs an ordinary value nothing. */
const SHALLOW_LEVELS = 8;
/** The classes that every encoding either keeps or refuses. */
const KEPT = /^(Array|Date|Map|Set|ArrayBuffer|Buffer|DataView|(Big)?(Int|Uint|Float)\d+(Clamped)?Array)$/;
const BUILT_IN_ERROR = /^(Aggregate|Eval|Range|Reference|Syntax|Type|URI)?Error$/;
/** The further classes that `structured()` keeps. */
const KEPT_IF_STRUCTURED = /^(RegExp|URL|URLSearchParams|Temporal\..*)$/;

export interface FoundInstance {
  readonly instance: object;
  /** Such as `.items[2]`. */
  readonly path: string;
  /** Whether it is inside a registered instance, whose `fromJSON` may create it again. */
  readonly isNested: boolean;
}

/** Finds the parts that would be stored as plain data or as their `toJSON()`, although they have a class or are functions. */
export function findInstances(value: unknown, classes: ClassRegistry, isStructured: boolean): FoundInstance[] {
  const found: FoundInstance[] = [];
  const keys: (string | number)[] = [];
  let seen: Set<object> | undefined;
  const within = (key: string | number, part: unknown, isNested: boolean): void => {
    keys.push(key);
    visit(part, isNested);
    keys.pop();
  };
  const visit = (part: unknown, isNested: boolean, isJson = false): void => {
    if (typeof part !== "function" && (typeof part !== "object" || part === null)) return;
    if (keys.length > SHALLOW_LEVELS) {
      if (seen?.has(part)) return;
      (seen ??= new Set()).add(part);
    }
    const isPlain = typeof part === "object" && isPlainObject(part);
    const registered = isPlain || isJson ? undefined : classes.find(part);
    const json = registered === undefined ? part : jsonOfInstance(registered, part);
    if (json !== part) visit(json, true, true);
    else if (isPlain || registered !== undefined)
      for (const name of Object.keys(part)) within(name, Reflect.get(part, name), isNested || !isPlain);
    else if (!isKept(part, isStructured)) found.push({ instance: part, path: keys.map(accessor).join(""), isNested });
    else if (Array.isArray(part) || /^(Map|Set)$/.test(tagOf(part))) {
      let at = 0;
      for (const member of part as Iterable<unknown>) within(at++, member, isNested);
    }
  };
  visit(value, false);
  return found;
}

/** Leaves out the optional arguments that are `undefined`, which a codec such as `json()` would turn into null. */
export function givenArguments(args: readonly unknown[]): readonly unknown[] {
  return args.slice(0, args.findLastIndex((each) => each !== undefined) + 1);
}

function isKept(instance: object, isStructured: boolean): boolean {
  if (Object.getPrototypeOf(instance) === Array.prototype) return true;
  const name = String(instance.constructor?.name);
  if (isError(instance)) return !isStructured && BUILT_IN_ERROR.test(name);
  // An application's own class may have the name of a built-in one.
  if (KEPT.test(name)) return tagOf(instance) !== "Object";
  const isBuiltIn = builtInPrototypeOf(instance) === Object.getPrototypeOf(instance);
  return isStructured && isBuiltIn && KEPT_IF_STRUCTURED.test(tagOf(instance));
}

/** Returns a copy whose plain objects have their fields in sorted order. */
export function withSortedFields(value: unknown, copies: Map<unknown, unknown> = new Map()): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (copies.has(value)) return copies.get(value);
  // A cycle ends at this entry.
  copies.set(value, null);
  const sorted = (part: unknown): unknown => withSortedFields(part, copies);
  let copy: unknown = value;
  if (isPlainObject(value)) {
    const names = Object.keys(value).sort();
    copy = Object.fromEntries(names.map((name) => [name, sorted(Reflect.get(value, name))]));
  } else if (value.constructor?.name === "Array") copy = (value as unknown[]).map(sorted);
  else if (value.constructor?.name === "Set") copy = new Set(Array.from(value as Set<unknown>, sorted));
  else if (value.constructor?.name === "Map") copy = new Map(Array.from(value as [], sorted) as [unknown, unknown][]);
  copies.set(value, copy);
  return copy;
}
