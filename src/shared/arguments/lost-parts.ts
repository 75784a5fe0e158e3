/**
 * The properties that a value loses when it is stored: an instance's getters, the members of a subclass, and what an error's
 * filters leave out. They are restored as getters that throw, because `undefined` would send a handler down the wrong branch.
 */

import { builtInPrototypeOf, isPlainObject, tagOf } from "./describe.ts";

/**
 * Marks a step's placeholder. On an object that has lost only some properties, it holds their names. One symbol serves
 * both, so that plain data needs one test. It is global, because a handler can load another copy of the package.
 */
export const NOT_STORED: unique symbol = Symbol.for("quorate.notStored");

const NONE: readonly string[] = [];
/** The runtime and Quorate look for these on any value. */
export const PROBED: readonly string[] = ["then", "toJSON"];
const inherited = new WeakMap<object, readonly string[]>();

/** Holds what a read of an object's lost property calls. */
const ON_READ = Symbol("onLostRead");
/** Rows that share their accessors also share a hidden class. With their own, each takes 2 KB. */
const accessors = new Map<string, PropertyDescriptor>();
/** The names in an error's data can be any text. */
const MAX_ACCESSORS = 4_096;

/** Returns the names of the properties that a value had already lost when it was read. */
export function lostPartsOf(value: object): readonly string[] {
  const names = (value as { readonly [NOT_STORED]?: readonly string[] })[NOT_STORED];
  return names === undefined ? NONE : getterNames(value, names);
}

/**
 * Makes each of `names` that `target` lacks a property that is not enumerable, and whose read calls `onRead`.
 * @param replaces set to include those that it has
 */
export function withLostParts<Target extends object>(
  target: Target,
  names: readonly string[],
  onRead: (name: string) => unknown = () => undefined,
  replaces = false,
): Target {
  const lost = replaces ? names : names.filter((name) => !(name in target));
  if (lost.length === 0) return target;
  const earlier = lostPartsOf(target);
  const all = earlier.length === 0 && lost.length === names.length ? names : [...earlier, ...lost];
  for (const name of lost) Reflect.defineProperty(target, name, accessorOf(name));
  Reflect.defineProperty(target, NOT_STORED, { value: all, configurable: true });
  Reflect.defineProperty(target, ON_READ, { value: onRead, configurable: true });
  return target;
}

function accessorOf(name: string): PropertyDescriptor {
  const known = accessors.get(name);
  if (known !== undefined) return known;
  const accessor = {
    get(this: { [ON_READ](name: string): unknown }): unknown {
      return this[ON_READ](name);
    },
    set(this: object, value: unknown): void {
      Object.defineProperty(this, name, { value, enumerable: true, writable: true, configurable: true });
    },
    enumerable: false,
    configurable: true,
  };
  if (accessors.size >= MAX_ACCESSORS) accessors.clear();
  accessors.set(name, accessor);
  return accessor;
}

/**
 * Returns the names of the getters that an instance has from its classes, or hides from enumeration, and of the fields of a
 * subclass of a collection. It calls no getter.
 */
export function gettersOf(instance: object): readonly string[] {
  const ofClasses = inheritedGetters(Object.getPrototypeOf(instance));
  const isArray = Array.isArray(instance);
  if (isArray || isMapOrSet(instance)) {
    // Only the prototype of a built-in class, in any realm, directly follows that of `Object`.
    const isBuiltIn = isPlainObject(Object.getPrototypeOf(instance) ?? {});
    if (!isBuiltIn) return [...new Set([...ofClasses, ...fieldsOfCollection(instance)])];
    if (isArray) return lostPartsOf(instance);
  }
  const own = Object.getOwnPropertyNames(instance);
  if (own.length === Object.keys(instance).length) return ofClasses;
  return [...ofClasses, ...getterNames(instance, own).filter((name) => !ofClasses.includes(name))];
}

function isMapOrSet(value: object): boolean {
  return Symbol.iterator in value && /^(Map|Set)$/.test(tagOf(value));
}

/** Such as the number of rows that a driver adds to its result. */
function fieldsOfCollection(collection: object): readonly string[] {
  const names = Object.getOwnPropertyNames(collection);
  // An array lists its indices first, and then `length`.
  return names.slice(Array.isArray(collection) ? names.lastIndexOf("length") + 1 : 0).filter((name) => {
    const field = Object.getOwnPropertyDescriptor(collection, name) ?? {};
    return (field.value !== undefined || "get" in field) && !PROBED.includes(name);
  });
}

function inheritedGetters(prototype: object | null): readonly string[] {
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return NONE;
  let names = inherited.get(prototype);
  if (names === undefined) {
    const own = Object.getOwnPropertyNames(prototype);
    const above = inheritedGetters(Object.getPrototypeOf(prototype)).filter((name) => !own.includes(name));
    inherited.set(prototype, (names = [...getterNames(prototype, own), ...above]));
  }
  return names;
}

function getterNames(owner: object, names: readonly string[]): string[] {
  return names.filter((name) => Object.getOwnPropertyDescriptor(owner, name)?.get && !PROBED.includes(name));
}

/** Returns those of `names` that the stored form of an object lacks when it is read. */
export function missingIn(stored: object, names: readonly string[]): readonly string[] {
  if (names.length === 0) return NONE;
  const hasFields = !/^(Array|Map|Set|Date)$/.test(tagOf(stored));
  const base = hasFields ? Object.prototype : builtInPrototypeOf(stored);
  return names.filter(
    (name) => !(name in base || (hasFields && Object.prototype.propertyIsEnumerable.call(stored, name))),
  );
}
