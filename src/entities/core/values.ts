/** Walks the values of entities: to find an instance that would lose its class, and to compare the arguments of two calls. */
import { isError } from "../../errors.ts";
import type { ClassRegistry } from "../../shared/arguments/classes.ts";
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
}

/** Finds a part that would be stored as plain data or as its `toJSON()`, although it has a class or is a function. */
export function findInstance(value: unknown, classes: ClassRegistry, isStructured: boolean): FoundInstance | null {
  let seen: Set<object> | undefined;
  const within = (key: string | number, part: unknown, depth: number): FoundInstance | null => {
    const found = visit(part, depth + 1);
    return found && { instance: found.instance, path: accessor(key) + found.path };
  };
  const visit = (part: unknown, depth: number): FoundInstance | null => {
    if (typeof part === "function") return { instance: part, path: "" };
    if (typeof part !== "object" || part === null) return null;
    if (depth > SHALLOW_LEVELS) {
      if (seen?.has(part)) return null;
      (seen ??= new Set()).add(part);
    }
    let found: FoundInstance | null = null;
    if (isPlainObject(part)) {
      for (const name in part) if ((found = within(name, Reflect.get(part, name), depth))) break;
      return found;
    }
    if (classes.find(part) !== undefined) return null;
    if (!isKept(part, isStructured)) return { instance: part, path: "" };
    const tag = Array.isArray(part) ? "Array" : tagOf(part);
    if (tag !== "Array" && tag !== "Map" && tag !== "Set") return null;
    let at = 0;
    for (const member of part as Iterable<unknown>) if ((found = within(at++, member, depth))) break;
    return found;
  };
  return visit(value, 0);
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
