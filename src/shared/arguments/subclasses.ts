/**
 * An instance of an unregistered subclass is created again as its registered ancestor. What the subclass adds or overrides
 * is lost (`lost-parts.ts`), because the ancestor's member would give another result.
 */

import { isError } from "../../errors.ts";
import { gettersOf, lostPartsOf, PROBED, withLostParts } from "./lost-parts.ts";

interface Class {
  readonly prototype: object;
}

type Fields = Readonly<Record<string, unknown>>;

/**
 * Returns the names of the members that an instance may lose if it is stored as one of `ancestor`. Only the reader can tell
 * which of its fields the ancestor has too.
 */
export function subclassMembersOf(instance: object, ancestor: Class): readonly string[] {
  const subclasses = prototypesBelow(instance, ancestor.prototype);
  const getters = gettersOf(instance).filter((name) => !(name in ancestor.prototype || Object.hasOwn(instance, name)));
  const names = [...lostPartsOf(instance), ...getters];
  if (subclasses.length === 0) return names;
  const members = subclasses.flatMap((prototype) => Object.getOwnPropertyNames(prototype));
  // By convention, only a class's own code reads a field such as `_cache`, and it may be the ancestor's.
  const fields = Object.keys(instance).filter(
    (name) => !name.startsWith("_") && Object.getOwnPropertyDescriptor(instance, name)?.value !== undefined,
  );
  // Loggers read the name of any error.
  const isKept = (name: string): boolean =>
    name === "constructor" || PROBED.includes(name) || (name === "name" && isError(instance));
  return [...new Set([...names, ...members, ...fields])].filter((name) => !isKept(name));
}

/** If the instance belongs to another copy of the ancestor's package, that copy's class has the same name. */
function prototypesBelow(instance: object, ancestor: object): readonly object[] {
  if (Object.getPrototypeOf(instance) === ancestor) return [];
  const chain: object[] = [];
  for (let at = Object.getPrototypeOf(instance); at !== null; at = Object.getPrototypeOf(at)) chain.push(at);
  const end = chain.includes(ancestor)
    ? chain.indexOf(ancestor)
    : chain.findLastIndex((prototype) => prototype.constructor.name === ancestor.constructor.name);
  return chain.slice(0, Math.max(end, 0));
}

/**
 * Makes the members of a subclass lost on the direct instance of its ancestor that stands for it, or on a copy of that.
 * @param fields those of the original, if it was stored as its fields
 */
export function withoutSubclassMembers(
  instance: object,
  names: readonly string[],
  fields: Fields | undefined,
  onRead: (name: string) => unknown,
): object {
  const lost = names.filter((name) => !Object.hasOwn(instance, name) || isOverridden(instance, name, fields));
  if (lost.length === 0) return instance;
  if (Object.isExtensible(instance)) return withLostParts(instance, lost, onRead, true);
  const kept = Object.getOwnPropertyDescriptors<object>(instance);
  for (const name of lost) delete kept[name];
  const copy: object = Object.create(Object.getPrototypeOf(instance), kept);
  return Object.preventExtensions(withLostParts(copy, lost, onRead, true));
}

/** Whether the ancestor has set a field to another value than the original had. A changed type is a conversion by `fromJSON`. */
function isOverridden(instance: object, name: string, fields: Fields | undefined): boolean {
  const value: unknown = Object.getOwnPropertyDescriptor(instance, name)?.value;
  if (fields === undefined || !["string", "number", "bigint", "boolean"].includes(typeof value)) return false;
  const original = fields[name];
  return original === undefined || (typeof original === typeof value && original !== value && !Number.isNaN(value));
}
