/** Prepares inputs and the data of errors for the structured clone algorithm, which silently drops classes. */

import { types } from "node:util";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { lostPartsOf } from "../../shared/arguments/lost-parts.ts";

export function refusal(problem: string): QuorateError {
  return new QuorateError("INVALID_ARGUMENT", GrpcStatus.invalidArgument, `isolated: ${problem}`);
}

/** Has the form of a `Replica`. */
export interface Portable<Substitute> {
  readonly value: unknown;
  readonly substitutes?: ReadonlyMap<unknown, Substitute>;
  readonly lost?: ReadonlyMap<object, readonly string[]>;
}

/**
 * Copies a value for the other process.
 * @param substituteOf accepts an object that is not plain data, and says what is sent in its place
 * @throws QuorateError `INVALID_ARGUMENT` with the path of a part that cannot be copied
 */
export function portable<Substitute>(
  root: unknown,
  name: string,
  substituteOf: (value: object) => Substitute | undefined,
): Portable<Substitute> {
  const substitutes = new Map<unknown, Substitute>();
  const lost = new Map<object, readonly string[]>();
  const copies = new Map<object, unknown>();
  const copy = (value: unknown, path: string): unknown => {
    if (typeof value === "function" || typeof value === "symbol") throw notPortable(path, `a ${typeof value}`);
    if (typeof value !== "object" || value === null) return value;
    if (copies.has(value)) return copies.get(value);
    if (types.isPromise(value)) throw notPortable(path, "a promise");
    const remember = <T extends object>(target: T): T => {
      const names = lostPartsOf(value);
      if (names.length > 0) lost.set(target, names);
      copies.set(value, target);
      return target;
    };
    const substitute = substituteOf(value);
    if (substitute !== undefined) {
      const placeholder = {};
      copies.set(value, placeholder);
      substitutes.set(placeholder, substitute);
      return placeholder;
    }
    if (isClonedWhole(value)) return value;
    if (Array.isArray(value)) {
      const items = remember<unknown[]>([]);
      for (const item of value) items.push(copy(item, `${path}[${items.length}]`));
      return items;
    }
    if (types.isMap(value)) {
      const map = remember(new Map());
      for (const [key, item] of value) map.set(copy(key, `a key of ${path}`), copy(item, `a value of ${path}`));
      return map;
    }
    if (types.isSet(value)) {
      const set = remember(new Set());
      for (const item of value) set.add(copy(item, `a member of ${path}`));
      return set;
    }
    const prototype: object | null = Object.getPrototypeOf(value);
    if (prototype !== null && Object.getPrototypeOf(prototype) !== null) {
      throw notPortable(path, `an instance of ${prototype.constructor.name}`);
    }
    // Without a prototype, `__proto__` is an ordinary key.
    const fields = remember<Record<string, unknown>>(Object.create(null));
    for (const [key, item] of Object.entries(value)) fields[key] = copy(item, `${path}.${key}`);
    return fields;
  };
  const value = copy(root, name);
  return { value, ...(substitutes.size > 0 && { substitutes }), ...(lost.size > 0 && { lost }) };
}

export function isClonedWhole(value: object): boolean {
  const isBytes = ArrayBuffer.isView(value) || types.isArrayBuffer(value);
  const isBoxed = types.isBoxedPrimitive(value) && !types.isSymbolObject(value);
  return isBytes || isBoxed || types.isDate(value) || types.isRegExp(value);
}

function notPortable(path: string, what: string): QuorateError {
  return refusal(
    `${path} is ${what}, which cannot be sent to another process: use plain data, or the client option classes`,
  );
}
